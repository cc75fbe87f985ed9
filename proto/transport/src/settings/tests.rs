//! Tests of files, variables and flags, and of their error messages.

use serde::Deserialize;

use super::*;

#[derive(Debug, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Sample {
    cluster_id: String,
    node_id: u64,
    #[serde(default)]
    bootstrap: bool,
    #[serde(default)]
    join: Vec<String>,
    #[serde(default)]
    members: Vec<Member>,
    #[serde(default)]
    store: Option<String>,
    tls: Tls,
}

#[derive(Debug, Deserialize, PartialEq)]
struct Member {
    id: u64,
    addr: String,
}

#[derive(Debug, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Tls {
    cert: PathBuf,
}

const TEXT: &str = "cluster_id = 'music'\nnode_id = 1\n\n[tls]\ncert = 'a.pem'\n";

fn of_text(text: &str) -> Settings {
    let path = PathBuf::from("/etc/annals/t.toml");
    Settings { file: Some(File { path, text: text.to_owned() }), ..Settings::default() }
}

fn with(settings: Settings, variables: &[(&str, &str)], flags: &[&str]) -> Result<Settings, Error> {
    let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let flags: Vec<String> = flags.iter().map(ToString::to_string).collect();
    settings.with_variables(Kind::Transactor, variables)?.with_flags(Kind::Transactor, &flags)
}

#[test]
fn flags_count_before_the_environment_and_that_before_the_file() {
    let variables = [("ANNALS_NODE_ID", "2"), ("ANNALS_TLS__CERT", "b.pem"), ("ANNALS_STORE", "")];
    let settings = with(of_text(TEXT), &variables, &["node_id=3", "bootstrap=true"]).unwrap();
    let mut read: Sample = settings.read().unwrap();
    assert_eq!((read.node_id, read.bootstrap, &read.store), (3, true, &None));
    settings.resolve_path("tls.cert", &mut read.tls.cert);
    assert_eq!(read.tls.cert, Path::new("b.pem"), "it was not said in the file");
    let lookup = |key: &str| settings.lookup(key).unwrap().map(|(value, origin)| (value, origin.to_string()));
    assert_eq!(lookup("node_id"), Some(("3".into(), "--set".into())));
    assert_eq!(lookup("tls.cert"), Some(("\"b.pem\"".into(), "ANNALS_TLS__CERT".into())));
    assert_eq!(lookup("cluster_id"), Some(("\"music\"".into(), "line 1".into())));
    assert_eq!(lookup("join"), None);
}

#[test]
fn a_text_is_what_its_key_takes() {
    let variables = [
        ("ANNALS_CLUSTER_ID", "7"),
        ("ANNALS_NODE_ID", "07"),
        ("ANNALS_JOIN", "a:1, b:2"),
        ("ANNALS_MEMBERS", "[{ id = 1, addr = 'a:1' }]"),
        ("ANNALS_TLS__CERT", "c.pem"),
        ("ANNALS_PORT", "tcp://10.0.0.1:7070"),
    ];
    let read: Sample = with(Settings::default(), &variables, &["store=file:///x"]).unwrap().read().unwrap();
    let expected = Sample {
        cluster_id: "7".into(),
        node_id: 7,
        bootstrap: false,
        join: vec!["a:1".into(), "b:2".into()],
        members: vec![Member { id: 1, addr: "a:1".into() }],
        store: Some("file:///x".into()),
        tls: Tls { cert: "c.pem".into() },
    };
    assert_eq!(read, expected);
}

#[test]
fn mistakes_are_told_where_they_are() {
    let told = |settings: Result<Settings, Error>| {
        let error = settings.and_then(|settings| settings.read::<Sample>()).unwrap_err();
        format!("{} / {}", error.message(), error.hint_text().unwrap_or_default())
    };
    for (settings, parts) in [
        (with(of_text(TEXT), &[("ANNALS_NODE_ID", "x")], &[]), &["ANNALS_NODE_ID: ", "\"x\""][..]),
        (with(of_text(TEXT), &[], &["bootstrap=yes"]), &["--set bootstrap: "]),
        (with(of_text(TEXT), &[], &["nodeid=1"]), &["no key nodeid", "did you mean node_id?"]),
        (with(of_text(&TEXT.replace("cert", "crt")), &[], &[]), &["t.toml", "line 5", "`crt`", "mean cert?"]),
        (with(of_text(&TEXT.replace("cert", "crt")), &[], &["node_id=2"]), &["line 5", "mean cert?"]),
        (
            with(Settings::default(), &[("ANNALS_CLUSTER_ID", "a")], &[]),
            &["`node_id`", "variable ANNALS_NODE_ID"],
        ),
        (
            with(
                of_text(&format!("members = [{{id = 1, addr = 'a'}}]\n{TEXT}")),
                &[("ANNALS_MEMBERS", "[{id = 1}]")],
                &[],
            ),
            &["ANNALS_MEMBERS: missing field `addr`"],
        ),
        (with(of_text("a = = 1"), &[], &[]), &["t.toml", "line 1"]),
    ] {
        let told = told(settings);
        assert!(parts.iter().all(|part| told.contains(part)), "{parts:?} are not in {told}");
    }
}

#[test]
fn only_near_misses_are_doubtful() {
    let variables = [
        ("ANNALS_TLS_CERT", "a"),
        ("ANNALS_NODEID", "1"),
        ("ANNALS_PORT", "tcp://10.0.0.1:7070"),
        ("ANNALS_SERVICE_HOST", "10.0.0.1"),
        ("ANNALS_PORT_7070_TCP_ADDR", "10.0.0.1"),
        ("ANNALS_LISTEN", "0.0.0.0:1"),
        ("ANNALS_PROFILE", "p.toml"),
    ];
    let warnings = with(Settings::default(), &variables, &[]).unwrap().warnings(Kind::Transactor);
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(
        warnings.iter().any(|warning| warning.contains("did you mean ANNALS_TLS__CERT?")),
        "{warnings:?}"
    );
}

#[test]
fn passwords_are_not_shown() {
    let text = "store_secret_key = 'hunter2'\nstore = 's3://me:hunter2@host/x'\n";
    let settings = of_text(text);
    assert_eq!(settings.lookup("store_secret_key").unwrap().unwrap().0, "\"(not shown)\"");
    assert_eq!(settings.lookup("store").unwrap().unwrap().0, "\"s3://host/x\"");
    for text in
        ["store = 'https://host/x?sig=hunter2'", "pairs_file = 'me,hunter2'", "pairs_file = 'me:hunter2'"]
    {
        let shown = of_text(text).lookup(text.split(' ').next().unwrap()).unwrap().unwrap().0;
        assert!(!shown.contains("hunter2"), "{shown}");
    }
    let error = of_text("secret_key = hunter2").read::<Sample>().unwrap_err();
    assert!(!error.message().contains("hunter2") && error.message().contains("line 1"), "{error}");
}

#[test]
fn a_key_is_not_shown_in_any_setting() {
    let secret = "MC4CAQAwBQYDK2VwBCIEIAb/cdEfGh1jKlMn0pQrS/uVwXyZ012345+789aBcDeF";
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{secret}\n-----END PRIVATE KEY-----\n");
    for key in [secret, &pem] {
        for settings in [
            with(of_text(TEXT), &[("ANNALS_NODE_ID", key)], &[]),
            with(of_text(TEXT), &[("ANNALS_TLS__KEY_FILE", key)], &[]),
            with(of_text(TEXT), &[], &[key]),
            with(of_text(TEXT), &[], &[&format!("{key}=")]),
            Ok(of_text(&format!("{TEXT}key = {key}"))),
            Ok(of_text(&format!("{TEXT}{key:?} = 1"))),
            Ok(of_text(&format!("bootstrap = {key:?}\n{TEXT}"))),
            Settings::file(Path::new(key)),
        ] {
            let error = settings.and_then(|settings| settings.read::<Sample>()).unwrap_err();
            assert!(!format!("{error:?}").contains(secret), "{error:?}");
        }
        let settings = with(of_text(&format!("store = {key:?}")), &[("ANNALS_TLS__KEY", key)], &[]).unwrap();
        for name in ["store", "tls.key"] {
            assert_eq!(settings.lookup(name).unwrap().unwrap().0, "\"(not shown)\"");
        }
    }
    let error =
        with(of_text(TEXT), &[("ANNALS_CLUSTER_ID", &pem)], &[]).unwrap().read::<Sample>().unwrap_err();
    assert_eq!(error.message(), "ANNALS_CLUSTER_ID: cluster_id contains a private key or an access key");
}

#[test]
fn a_hash_in_a_location_is_not_a_key() {
    let hash = "3f786850e387550fdab836ed7e6dc881de23001b";
    for store in [format!("file:///srv/annals_{hash}"), format!("s3://b/ci-{hash}"), format!("/{hash}/a")] {
        let settings = of_text(&format!("store = {store:?}"));
        assert_eq!(settings.read::<BTreeMap<String, String>>().unwrap()["store"], store);
        assert_eq!(settings.lookup("store").unwrap().unwrap().0, format!("{store:?}"));
    }
    assert_eq!(of_text(&format!("store = {hash:?}")).lookup("store").unwrap().unwrap().0, "\"(not shown)\"");
}

#[test]
fn key_pairs_keep_their_comma_and_are_not_shown() {
    let of = |name: &str, value: &str| {
        let variables = [(name.to_owned(), value.to_owned())].into_iter();
        Settings::default().with_variables(Kind::PeerServer, variables).unwrap()
    };
    let settings = of("ANNALS_AUTH__PAIRS", "a,hunter2\nb,c\n");
    let read: BTreeMap<String, BTreeMap<String, Vec<String>>> = settings.read().unwrap();
    assert_eq!(read["auth"]["pairs"], ["a,hunter2", "b,c"]);
    assert!(!format!("{settings:?} {:?}", settings.lookup("auth.pairs")).contains("hunter2"));
    let settings = of("ANNALS_AUTH__PAIRS_FILE", "missing");
    assert_eq!(settings.lookup("auth.pairs").unwrap(), None);
    assert_eq!(settings.lookup("auth.pairs_file").unwrap().unwrap().0, "\"missing\"");
    let error = of_text("[auth]\npairs = [\n  a,hunter2\n]").read::<Sample>().unwrap_err();
    assert!(!error.message().contains("hunter2") && error.message().contains("line 3"), "{error}");
}

#[test]
fn keys_have_defaults_and_descriptions() {
    let all = keys(Kind::Transactor);
    let key = |path: &str| all.iter().find(|key| key.path == path).unwrap_or_else(|| panic!("no {path}"));
    assert_eq!(key("tls.cert").variable(), "ANNALS_TLS__CERT");
    assert!(key("listen").is_required());
    assert_eq!(key("index.retain_seconds").default, "900");
    assert!(key("members").meaning.contains("the other members reach it"), "{:?}", key("members"));
    let documented = |kind| keys(kind).iter().all(|key| !key.meaning.is_empty());
    assert!(Kind::ALL.into_iter().all(documented));
}

#[test]
fn an_alias_sets_its_key_in_every_layer() {
    let file = "[cache]\ndir = 'a'\n";
    let directory = |settings: Result<Settings, Error>| {
        let settings = settings.unwrap();
        assert!(settings.warnings(Kind::Transactor).is_empty());
        let read: BTreeMap<String, BTreeMap<String, String>> = settings.read().unwrap();
        assert_eq!(read["cache"].len(), 1, "{read:?}");
        let (_, origin) = settings.lookup("cache.folder").unwrap().unwrap();
        format!("{} from {origin}", read["cache"]["folder"])
    };
    assert_eq!(directory(with(of_text(file), &[], &[])), "a from line 2");
    assert_eq!(
        directory(with(of_text(file), &[("ANNALS_CACHE__DIR", "b")], &[])),
        "b from ANNALS_CACHE__DIR"
    );
    assert_eq!(directory(with(of_text(file), &[], &["cache.folder=c"])), "c from --set");
    assert_eq!(directory(with(of_text("cache.folder = 'a'"), &[], &["cache.dir=d"])), "d from --set");
    let error = of_text("[cache]\ndir = 'a'\nfolder = 'b'").read::<toml::Table>().unwrap_err();
    assert!(error.message().contains("both cache.folder and its alias cache.dir"), "{error}");
}
