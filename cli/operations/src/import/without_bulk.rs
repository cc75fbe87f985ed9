//! Replaces `bulk.rs` in a build without the feature `dev`, which has no engine.

use annals_client::Client;
use annals_edn::Error;

use super::file::ImportFile;
use super::loaded::Loaded;

pub struct Target<'a>(std::marker::PhantomData<&'a ()>);

impl<'a> Target<'a> {
    pub async fn find(_: &'a Client, _: &[(&str, String)], _: &'a str) -> Result<Target<'a>, String> {
        Err("this build is only a client".to_owned())
    }

    pub async fn load_file(&self, _: &ImportFile, _: u32) -> Result<Option<Loaded>, Error> {
        Ok(None)
    }

    #[cfg(feature = "sql")]
    pub async fn load_sql(
        &self,
        _: &annals_sql::Import,
        _: i64,
        _: [annals_client::TxId; 2],
    ) -> Result<Option<u64>, Error> {
        Ok(None)
    }
}
