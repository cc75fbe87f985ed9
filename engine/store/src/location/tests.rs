//! Tests that every spelling of a location is either understood or rejected.

use super::*;

fn parsed(text: &str) -> Address {
    Location::from_argument(text).unwrap_or_else(|error| panic!("{text}: {error}")).address
}

#[test]
fn file_urls_and_paths_are_directories() {
    for text in ["/no/a b", "file:/no/a%20b", "file:///no/a b", "FILE://LOCALHOST/no/a%20b/"] {
        assert_eq!(parsed(text), Address::Directory("/no/a b".into()), "{text}");
    }
    for text in ["backups", "daily-02:00", "./s3:/bucket", "s3/daily", "a/b:/c", "100%25", "~old"] {
        assert_eq!(parsed(text), Address::Directory(std::path::absolute(text).unwrap()), "{text}");
    }
}

#[test]
fn the_scheme_alone_decides_between_a_bucket_and_a_web_server() {
    for (text, provider) in [
        ("s3://company", Provider::Amazon),
        ("S3://company/a b/", Provider::Amazon),
        ("gs://company/annals", Provider::Google),
        ("abfss://data@account.dfs.core.windows.net/annals", Provider::Azure),
    ] {
        assert!(matches!(parsed(text), Address::Bucket(found, _) if found == provider), "{text}");
    }
    for text in [
        "https://company.s3.eu-west-1.amazonaws.com/annals",
        "https://account.blob.core.windows.net/data/annals?sig=secret",
        "https://account.r2.cloudflarestorage.com/company",
        "HTTP://127.0.0.1:9000/company",
    ] {
        let error = Location::from_argument(text).unwrap().expect_writable().unwrap_err();
        assert!(
            error.hint_text().unwrap().contains("s3://") && !error.message().contains("secret"),
            "{text}"
        );
    }
}

#[test]
fn other_spellings_are_rejected_without_revealing_secrets() {
    let spellings = "|~/backups|file:|file:backups|file://backups|file://./backups|file://localhostname/a|s3:|s3:company\
        |s3:/company|S3:/company|s3:///company|s3//company|s3;//company|s3:\\\\company| s3://company|s3://company\n\
        |s3://minio:9000/company|s3://key:secret@company|s3://key:se/secret@company|s3://secret@company\
        |s3://company?key=secret|s3://company/a#b|s3://company/a//b|s3://my company|s3://{bucket}|gs:/company|az:data\
        |gcs://company|minio:/company|me@host:/backups|C:\\backups|arn:aws:s3:::company|memory:///|https:/example.org\
        |https://me:secret@example.org|datomic:dev://localhost:4334/shop";
    for text in spellings.split('|') {
        let error = Location::from_argument(text).expect_err(text);
        assert!(error.code() == Code::Config && !error.message().contains("secret"), "{text}: {error}");
    }
}

#[test]
fn an_accepted_location_survives_the_round_trip_through_its_url() {
    let parts: Vec<&str> = "file: s3: https: / // a é %20 % ? # @ : . .. \n \\".split(' ').collect();
    let mut random = fastrand::Rng::with_seed(31);
    for _ in 0..20_000 {
        let text: String = (0..random.usize(..7)).map(|_| parts[random.usize(..parts.len())]).collect();
        if let Ok(location) = Location::from_argument(&text) {
            assert_eq!(Location::parse(&location.url()).unwrap().address, location.address, "{text:?}");
        }
    }
    let not_utf8 = PathBuf::from(OsString::from_vec(b"/no/caf\xe9".to_vec()));
    assert_eq!(directory(&url_of(&not_utf8)), Some(not_utf8));
}
