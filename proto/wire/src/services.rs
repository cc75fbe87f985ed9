//! The names of the gRPC services and methods, read from the descriptors.

use prost::Message as _;
use prost_types::{FileDescriptorProto, FileDescriptorSet};

use crate::v1::FILE_DESCRIPTOR_SET;

/// The full names of all services in the API, such as `annals.v1.QueryService`. A process may serve only some of them.
#[must_use]
pub fn service_names() -> Vec<String> {
    files().iter().flat_map(names).collect()
}

/// The request paths of all methods without the leading slash, such as `annals.v1.QueryService/Query`.
#[must_use]
pub fn method_names() -> Vec<String> {
    let of_file = |file: &FileDescriptorProto| {
        let methods = names(file).zip(&file.service).flat_map(|(name, service)| {
            service.method.iter().map(move |method| format!("{name}/{}", method.name()))
        });
        methods.collect::<Vec<String>>()
    };
    files().iter().flat_map(of_file).collect()
}

pub(crate) fn files() -> Vec<FileDescriptorProto> {
    FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("a test compares them with the files").file
}

fn names(file: &FileDescriptorProto) -> impl Iterator<Item = String> {
    file.service.iter().map(|service| format!("{}.{}", file.package(), service.name()))
}
