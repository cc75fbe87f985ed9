//! The output file of an export. It is written under a temporary name and renamed when complete, so a partial export
//! never looks complete and an existing file stays intact until then.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};

/// A partially written file, which is removed if this is dropped before it is finished.
pub struct Draft {
    /// The temporary path.
    pub aside: PathBuf,
    target: PathBuf,
    /// An existing file may be replaced.
    force: bool,
}

impl Draft {
    /// Opens a temporary file that will be renamed to `path`. It is private, or has the permissions of the file that it
    /// replaces. A device or pipe is written directly, without a draft.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the file exists and `force` is not set; `FILE_NOT_FOUND` if it cannot be created.
    pub fn create(path: &Path, force: bool) -> Result<(File, Option<Draft>), Error> {
        check_free(path, force)?;
        let failed = |error: std::io::Error| unwritable(path, &error);
        let before = fs::metadata(path).ok();
        if before.as_ref().is_some_and(|before| !before.is_file()) {
            let file = File::options().write(true).open(path).map_err(failed)?;
            return Ok((file, None));
        }
        // The path may be a symbolic link.
        let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_path_buf());
        let mut name = target.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{}.part", std::process::id()));
        let aside = target.with_file_name(name);
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&aside);
        let file = file.map_err(failed)?;
        let draft = Draft { aside, target, force };
        if let Some(before) = before {
            file.set_permissions(before.permissions()).map_err(failed)?;
        }
        Ok((file, Some(draft)))
    }

    /// Renames the file to its final name. All data must have been written.
    ///
    /// # Errors
    /// As [`Draft::create`], because another process may have created the file in the meantime.
    pub fn finish(self) -> Result<(), Error> {
        check_free(&self.target, self.force)?;
        fs::rename(&self.aside, &self.target).map_err(|error| unwritable(&self.target, &error))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // After a rename, the temporary file no longer exists.
        let _ = fs::remove_file(&self.aside);
    }
}

fn check_free(path: &Path, force: bool) -> Result<(), Error> {
    if force || !path.exists() {
        return Ok(());
    }
    Err(Error::new(Code::InvalidArgument, format!("{} already exists", path.display()))
        .hint("choose another name, or overwrite it with --force"))
}

fn unwritable(path: &Path, error: &std::io::Error) -> Error {
    Error::new(Code::FileNotFound, format!("{} cannot be written: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_file_has_its_name_when_it_is_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.edn");
        let names =
            || fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>();
        let write = |text: &str, force: bool| {
            let (mut file, draft) = Draft::create(&path, force)?;
            file.write_all(text.as_bytes()).unwrap();
            Ok::<_, Error>(draft.unwrap())
        };
        drop(write("half", false).unwrap());
        assert!(names().is_empty());
        write("whole", false).unwrap().finish().unwrap();
        assert_eq!(write("other", false).err().unwrap().code(), Code::InvalidArgument);
        drop(write("half", true).unwrap());
        assert_eq!((names(), fs::read_to_string(&path).unwrap()), (vec![path.clone()], "whole".into()));
        write("new", true).unwrap().finish().unwrap();
        assert_eq!((names(), fs::read_to_string(&path).unwrap()), (vec![path.clone()], "new".into()));
    }
}
