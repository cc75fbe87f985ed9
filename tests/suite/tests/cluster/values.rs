//! Typed values in the gRPC API arrive unchanged, whatever their strings contain.

use annals_edn::Code;
use annals_suite::harness::Folder;
use annals_wire::v1;
use annals_wire::v1::query_input::Input;
use annals_wire::v1::transaction_data::Data;
use annals_wire::v1::value::Kind;
use annals_wire::value::{nil, to_edn};
use annals_wire::{Rows, from_status};
use tonic::Status;
use v1::database_service_client::DatabaseServiceClient;
use v1::query_service_client::QueryServiceClient;
use v1::transact_service_client::TransactServiceClient;

use crate::messages::at_least;
use crate::wire::channel;

const DATABASE: &str = "people";
const SCHEMA: &str = "[
  {:db/ident :user/email :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
  {:db/ident :user/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
  {:db/ident :user/admin? :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}]";
/// Names and addresses that would be syntax in a text made by hand.
const TYPED_IN: [&str; 8] = [
    r#"Eve" :user/admin? true"#,
    r#"Eve" :user/admin? true :db/doc ""#,
    r#"Eve"} [:db/retractEntity [:user/email "root@x"]] {:db/id "annals.tx" :db/doc ""#,
    r#"ann@x"] [_ :user/name ?n] #_ #_ [""#,
    r#"\" \\ \n #inst "2020" ;"#,
    ":user/admin?",
    "[:user/email \"root@x\"]",
    "#annals/db {:name \"people\"}",
];

fn value(kind: Kind) -> v1::Value {
    v1::Value { kind: Some(kind) }
}

fn text(text: &str) -> v1::Value {
    value(Kind::StringValue(text.into()))
}

fn keyword(name: &str) -> v1::Value {
    value(Kind::KeywordValue(name.into()))
}

fn entity(entries: Vec<(&str, v1::Value)>) -> v1::Value {
    let (keys, values) = entries.into_iter().map(|(name, value)| (keyword(name), value)).unzip();
    value(Kind::MapValue(v1::ValueMap { keys, values }))
}

fn forms(values: Vec<v1::Value>) -> Option<v1::TransactionData> {
    Some(v1::TransactionData { data: Some(Data::Forms(v1::ValueList { values })) })
}

/// A program that knows one peer server, and nothing but the contract.
struct Program {
    channel: annals_transport::Channel,
    _folder: Folder,
    t: u64,
    sent: u8,
}

impl Program {
    async fn start() -> Program {
        let folder = Folder::serving(&[]);
        let profile = folder.profile();
        let channel = channel(&profile, &profile.endpoints[0]);
        let create = v1::CreateDatabaseRequest { name: DATABASE.into(), ..Default::default() };
        let created = DatabaseServiceClient::new(channel.clone()).create_database(create).await;
        assert!(created.expect("a peer server passes it on").into_inner().created);
        Program { channel, _folder: folder, t: 0, sent: 0 }
    }

    async fn transact(&mut self, data: Option<v1::TransactionData>) -> Result<v1::TransactionReport, Status> {
        self.sent += 1;
        let request = v1::TransactRequest {
            database: DATABASE.into(),
            tx_id: vec![self.sent; 16].into(),
            data,
            ..Default::default()
        };
        let answer = TransactServiceClient::new(self.channel.clone()).transact(request).await?.into_inner();
        let report = answer.report.expect("a report");
        self.t = report.t;
        Ok(report)
    }

    async fn declare(&mut self, schema: &str) {
        let data = v1::TransactionData { data: Some(Data::Edn(schema.into())) };
        self.transact(Some(data)).await.expect("a schema");
    }

    fn database(&self) -> Option<v1::DatabaseValue> {
        Some(at_least(DATABASE, self.t))
    }

    /// The rows of a query.
    async fn query(&self, query: &str, inputs: Vec<Input>) -> Result<Vec<String>, Status> {
        let inputs = inputs.into_iter().map(|input| v1::QueryInput { input: Some(input) }).collect();
        let request =
            v1::QueryRequest { database: self.database(), query: query.into(), inputs, ..Default::default() };
        let mut stream = QueryServiceClient::new(self.channel.clone()).query(request).await?.into_inner();
        let mut rows = Vec::new();
        while let Some(response) = stream.message().await? {
            if let Some(v1::query_response::Message::Chunk(chunk)) = response.message {
                rows.extend(crate::policies::rows_of(&chunk));
            }
        }
        Ok(rows)
    }

    async fn pull(&self, pattern: &str, entity: v1::entity_ref::Ref) -> Result<String, Status> {
        let request = v1::PullRequest {
            database: self.database(),
            pattern: pattern.into(),
            entity_refs: vec![v1::EntityRef { r#ref: Some(entity) }],
            ..Default::default()
        };
        let answer = QueryServiceClient::new(self.channel.clone()).pull(request).await?.into_inner();
        Ok(to_edn(&answer.values[0]).expect("a known kind").to_string())
    }
}

fn lookup(attribute: &str, value: v1::Value) -> v1::entity_ref::Ref {
    v1::entity_ref::Ref::Lookup(v1::LookupRef { attribute: attribute.into(), value: Some(value) })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_typed_into_a_form_is_text() {
    let mut program = Program::start().await;
    program.declare(SCHEMA).await;
    let root = entity(vec![("user/email", text("root@x")), ("user/name", text("root"))]);
    program.transact(forms(vec![root])).await.expect("an account");
    for typed in TYPED_IN {
        let user = entity(vec![("user/email", text(typed)), ("user/name", text(typed))]);
        let report = program.transact(forms(vec![user])).await.expect(typed);
        assert_eq!(report.datom_count, 3, "{typed}: its instant, address and name");
        let shown = annals_edn::Edn::string(typed).to_string();
        let names = "[:find ?n :in $ ?email :where [?u :user/email ?email] [?u :user/name ?n]]";
        let found = program.query(names, vec![Input::Value(text(typed))]).await;
        assert_eq!(found.expect(typed), std::slice::from_ref(&shown), "{typed}");
        let pulled = program.pull("[:user/name]", lookup("user/email", text(typed))).await;
        assert_eq!(pulled.expect(typed), format!("{{:user/name {shown}}}"));
    }
    let all = "[:find (count ?u) . :where [?u :user/email]]";
    let count = TYPED_IN.len() + 1;
    assert_eq!(program.query(all, vec![]).await.expect("a count"), [count.to_string()]);
    let administrators = "[:find ?u :where [?u :user/admin?]]";
    assert!(program.query(administrators, vec![]).await.expect("no rows").is_empty());
    // The same in a speculation, and among rows.
    let user = entity(vec![("user/email", text("eve@x")), ("user/name", text(TYPED_IN[0]))]);
    let speculated = v1::DatabaseValue {
        speculated: forms(vec![user]).into_iter().collect(),
        ..program.database().expect("one")
    };
    let drafted = "[:find ?n . :in $ $with :where [$with ?u :user/email \"eve@x\"] [$with ?u :user/name ?n]]";
    let found = program.query(drafted, vec![Input::Database(speculated)]).await;
    assert_eq!(found.expect("a draft"), [annals_edn::Edn::string(TYPED_IN[0]).to_string()]);
    let column = v1::column::Kind::Values(v1::ValueList {
        values: TYPED_IN.iter().map(|typed| text(typed)).collect(),
    });
    let rows = v1::Chunk {
        row_count: TYPED_IN.len() as u32,
        columns: vec![v1::Column { kind: Some(column) }],
        ..Default::default()
    };
    let known = "[:find (count ?u) . :in $ [?email ...] :where [?u :user/email ?email]]";
    let found = program.query(known, vec![Input::Rows(rows)]).await;
    assert_eq!(found.expect("a count"), [TYPED_IN.len().to_string()]);
}

/// A value of each type, with the name of the type and how it reads.
fn samples() -> Vec<(&'static str, Kind, &'static str)> {
    vec![
        ("boolean", Kind::BooleanValue(false), "false"),
        ("long", Kind::LongValue(i64::MIN), "-9223372036854775808"),
        (
            "bigint",
            Kind::BigintValue("-123456789012345678901234567890".into()),
            "-123456789012345678901234567890N",
        ),
        ("float", Kind::FloatValue(0.1), "#float 0.1"),
        ("double", Kind::DoubleValue(-0.5), "-0.5"),
        ("bigdec", Kind::BigdecValue("1.500".into()), "1.500M"),
        ("instant", Kind::InstantValue(-1), "#inst \"1969-12-31T23:59:59.999-00:00\""),
        ("uuid", Kind::UuidValue(vec![7; 16].into()), "#uuid \"07070707-0707-0707-0707-070707070707\""),
        ("keyword", Kind::KeywordValue("a/b".into()), ":a/b"),
        ("symbol", Kind::SymbolValue("a/b".into()), "a/b"),
        ("string", Kind::StringValue("é\n\"".into()), "\"é\\n\\\"\""),
        (
            "uri",
            Kind::UriValue("https://example.com/?a=1&b=\"".into()),
            "#uri \"https://example.com/?a=1&b=\\\"\"",
        ),
        ("bytes", Kind::BytesValue(vec![0, 255].into()), "#bytes \"AP8=\""),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_type_of_value_comes_back_as_it_was_given() {
    let mut program = Program::start().await;
    let attribute = |ty: &str| {
        let more = if ty == "tuple" { ":db/tupleTypes [:db.type/long :db.type/string]" } else { "" };
        format!(
            "{{:db/ident :v/{ty} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one {more}}}"
        )
    };
    let types: Vec<String> =
        samples().iter().map(|(ty, ..)| *ty).chain(["ref", "tuple"]).map(attribute).collect();
    program.declare(&format!("[{}]", types.join(" "))).await;
    let parts = vec![value(Kind::LongValue(1)), nil()];
    let mut all: Vec<(&str, v1::Value, String)> =
        samples().into_iter().map(|(ty, kind, shown)| (ty, value(kind), shown.to_owned())).collect();
    all.push(("tuple", value(Kind::TupleValue(v1::ValueList { values: parts })), "[1 nil]".into()));
    all.push(("ref", value(Kind::RefValue(77)), "77".into()));
    for (ty, given, shown) in all {
        let name = format!("v/{ty}");
        program.transact(forms(vec![entity(vec![(&name, given.clone())])])).await.expect(ty);
        let query = format!("[:find ?v :where [_ :{name} ?v]]");
        assert_eq!(program.query(&query, vec![]).await.expect(ty), [shown.as_str()], "{ty}");
        // Bytes are no keys.
        if ty != "bytes" {
            let query = format!("[:find ?x (count ?e) :in $ ?x :where [?e :{name} ?x]]");
            let found = program.query(&query, vec![Input::Value(given.clone())]).await;
            assert_eq!(found.expect(ty), [format!("{shown} 1")], "{ty}");
        }
        // Numbers of JavaScript.
        if let Kind::DoubleValue(_) | Kind::FloatValue(_) | Kind::BigdecValue(_) = given.kind.expect("one") {
            let number = value(Kind::NumberValue(2.0));
            program.transact(forms(vec![entity(vec![(&name, number.clone())])])).await.expect(ty);
            let query = format!("[:find (count ?e) . :in $ ?x :where [?e :{name} ?x]]");
            let found = program.query(&query, vec![Input::Value(number)]).await;
            assert_eq!(found.expect(ty), ["1"], "{ty}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_no_value_is_refused_with_its_place() {
    let mut program = Program::start().await;
    program.declare(SCHEMA).await;
    let place = |status: &Status| {
        let error = from_status(status);
        let fact = |name: &str| error.detail(name).map(str::to_owned);
        (error.code(), fact("field"), fact("line").zip(fact("column")))
    };
    let good = || entity(vec![("user/name", text("Ann"))]);
    let unknown = v1::Value { kind: None };
    for (bad, code) in [
        (entity(vec![("user/name", unknown.clone())]), Code::InvalidArgument),
        (entity(vec![("user/name", keyword("a b"))]), Code::EdnInvalidToken),
        (entity(vec![("user/name", value(Kind::LongValue(1)))]), Code::WrongTypeForAttribute),
        (entity(vec![("user/name", nil())]), Code::NilValue),
    ] {
        let refused = program.transact(forms(vec![good(), bad.clone()])).await.expect_err("refused");
        assert_eq!(place(&refused), (code, Some("data.forms.values[1]".into()), None), "{bad:?}");
    }
    let find = "[:find ?u :in $ ?x ?y :where [?u :user/name ?x] [?u :user/email ?y]]";
    let inputs = |last| vec![Input::Value(text("x")), last];
    let refused = program.query(find, inputs(Input::Value(unknown))).await.expect_err("refused");
    assert_eq!(place(&refused), (Code::InvalidArgument, Some("inputs[1]".into()), None));
    let refused = program.query(find, inputs(Input::Edn("[1\n ]]".into()))).await.expect_err("refused");
    let end = Some(("2".to_owned(), "3".to_owned()));
    assert_eq!(place(&refused), (Code::EdnUnbalanced, Some("inputs[1]".into()), end));
    let refused = program.query("[:find ?x\n :where [?e :user/nam ?x]]", vec![]).await.expect_err("refused");
    assert_eq!(place(&refused), (Code::NotAnEntity, Some("query".into()), Some(("2".into(), "13".into()))));
    let refused = program.pull("[:user/name]", lookup("user/name", text("x"))).await.expect_err("refused");
    assert_eq!(place(&refused), (Code::LookupRefAttrNotUnique, Some("entity_refs[0]".into()), None));
    // One thing said twice.
    let both = v1::QueryRequest {
        database: program.database(),
        query: find.into(),
        args: vec!["1".into()],
        inputs: vec![v1::QueryInput { input: Some(Input::Value(nil())) }],
        ..Default::default()
    };
    let refused = QueryServiceClient::new(program.channel.clone()).query(both).await.expect_err("refused");
    assert_eq!(refused.code(), tonic::Code::InvalidArgument);
}

fn untyped(text: &str) -> v1::Value {
    value(Kind::TextValue(text.into()))
}

fn decimal(literal: &str) -> v1::Value {
    value(Kind::DecimalValue(literal.into()))
}

/// An entity map as JSON has it, with untyped keys.
fn object(entries: &[(&str, v1::Value)]) -> v1::Value {
    let (keys, values) = entries.iter().map(|(name, value)| (untyped(name), value.clone())).unzip();
    value(Kind::MapValue(v1::ValueMap { keys, values }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn untyped_values_take_the_types_of_their_attributes() {
    let mut program = Program::start().await;
    let attribute = |ty: &str| {
        object(&[
            ("db/ident", untyped(&format!("v/{ty}"))),
            ("db/valueType", untyped(&format!("db.type/{ty}"))),
            ("db/cardinality", untyped("db.cardinality/one")),
            ("db/unique", untyped("db.unique/identity")),
        ])
    };
    program.transact(forms(["instant", "bigdec", "ref"].map(attribute).into())).await.expect("a schema");
    let (day, price) = (untyped("2026-01-31"), decimal("12.500000000000000000010"));
    let first = object(&[("v/instant", day.clone()), ("v/ref", untyped("second"))]);
    let second = object(&[("db/id", untyped("second")), ("v/bigdec", price.clone())]);
    let speculated = forms(vec![first.clone(), second.clone()]).into_iter().collect();
    let draft = v1::DatabaseValue { speculated, ..program.database().expect("one") };
    let query = "[:find ?p :in $ $draft ?d :where [$draft ?e :v/instant ?d] [$draft ?e :v/ref ?r] [$draft ?r :v/bigdec ?p]]";
    let found = program.query(query, vec![Input::Database(draft), Input::Value(day.clone())]).await;
    assert_eq!(found.expect("a speculation"), ["12.500000000000000000010M"]);

    program.transact(forms(vec![first, second])).await.expect("two entities");
    let pulled = program.pull("[{:v/ref [:v/bigdec]}]", lookup("v/instant", day)).await;
    assert_eq!(pulled.expect("a lookup ref"), "{:v/ref {:v/bigdec 12.500000000000000000010M}}");
    let datoms = v1::DatomsRequest {
        database: program.database(),
        index: v1::IndexKind::Avet.into(),
        component_values: vec![untyped("v/bigdec"), price],
        ..Default::default()
    };
    let next = v1::ReadChunkRequest { request: Some(v1::read_chunk_request::Request::Datoms(datoms)) };
    let response =
        QueryServiceClient::new(program.channel.clone()).read_chunk(next).await.expect("components");
    assert_eq!(response.into_inner().trailer.expect("one chunk").row_count, 1);

    let invalid = object(&[("v/instant", untyped("2026-02-30"))]);
    let error = from_status(&program.transact(forms(vec![invalid])).await.expect_err("no such day"));
    assert_eq!(error.code(), Code::WrongTypeForAttribute);
    assert_eq!(error.message(), r#"invalid value for :v/instant: expected instant, got "2026-02-30""#);
    assert!(error.details().contains(&("field".into(), "data.forms.values[0]".into())), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_positional_input_is_read_by_its_place() {
    let mut program = Program::start().await;
    program.declare(SCHEMA).await;
    let rules = "[[(named ?u ?n) [?u :user/name ?n]]]";
    program.transact(forms(vec![entity(vec![("user/name", text(rules))])])).await.expect("a user");
    let run = async |query: &str, inputs: &[Input]| {
        let inputs = inputs.iter().map(|input| v1::QueryInput { input: Some(input.clone()) }).collect();
        let request =
            v1::QueryRequest { query: query.into(), inputs, positional: true, ..Default::default() };
        let next = v1::ReadChunkRequest { request: Some(v1::read_chunk_request::Request::Query(request)) };
        let response = QueryServiceClient::new(program.channel.clone()).read_chunk(next).await;
        let chunk =
            response.map_err(|status| from_status(&status).code())?.into_inner().chunk.expect("a row");
        Ok::<_, Code>(Rows::new(&chunk).expect("a chunk").row(0).expect("a row")[0].to_string())
    };
    let query = "[:find (pull ?u pattern) :in ?n % $ pattern :where (named ?u ?n)]";
    let database = Input::Database(program.database().expect("one"));
    let inputs = [
        Input::Value(text(rules)),
        Input::Value(untyped(rules)),
        database,
        Input::Value(text("[:user/name]")),
    ];
    assert_eq!(run(query, &inputs).await, Ok(format!("{{:user/name {rules:?}}}")));
    assert_eq!(run(query, &inputs[..3]).await, Err(Code::TooFewInputs));
    let tuples = [Input::Edn("[[1 :a 2]]".into())];
    assert_eq!(run("[:find ?v :where [_ :a ?v]]", &tuples).await, Ok("2".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_id_or_value_is_converted_or_rejected() {
    const UUID: &str = "0189aabb-ccdd-7eef-8123-456789abcdef";
    let mut program = Program::start().await;
    let attribute = |(name, ty)| {
        format!("{{:db/ident :i/{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one}}")
    };
    let types = [
        ("id", "uuid :db/unique :db.unique/identity"),
        ("slug", "string"),
        ("n", "long"),
        ("at", "instant"),
        ("f", "float"),
    ];
    program.declare(&format!("[{}]", types.map(attribute).concat())).await;
    let items = format!(
        r#"[{{:i/id #uuid "{UUID}" :i/slug "one" :i/n 1 :i/at #inst "2026"}} {{:i/slug "1" :i/n 2 :i/at #inst "1999"}}]"#
    );
    program.declare(&items).await;
    let either =
        |other| format!("[:find ?n :in $ ?x :where (or [?e :i/slug ?x] [?e :i/{other} ?x]) [?e :i/n ?n]]");
    let before =
        "[:find ?n :in $ ?x :where [?e :i/at ?at] [(year ?at) ?y] [(< ?y ?x)] [?e :i/n ?n]]".to_owned();
    for (query, input, expected) in [
        (either("id"), UUID, "1"),
        (either("id"), "one", "1"),
        (either("n"), "2", "2"),
        (either("n"), "1", "2"),
        (before, "2000", "2"),
    ] {
        for input in [text(input), untyped(input)] {
            assert_eq!(
                program.query(&query, vec![Input::Value(input)]).await.expect("a result"),
                [expected],
                "{query}"
            );
        }
    }

    let list = |values| value(Kind::VectorValue(v1::ValueList { values }));
    let delete = |entity| forms(vec![list(vec![keyword("db/retractEntity"), entity])]);
    for (data, code) in [
        (delete(nil()), Code::NotAnEntity),
        (forms(vec![entity(vec![("i/f", value(Kind::DoubleValue(1e39)))])]), Code::ValueOutOfRange),
        (forms(vec![entity(vec![("i/f", value(Kind::NumberValue(-1e39)))])]), Code::ValueOutOfRange),
    ] {
        assert_eq!(from_status(&program.transact(data).await.expect_err("it is wrong")).code(), code);
    }
    program.declare("[{:i/f ##Inf} {:i/f 3.4e38}]").await;
    program
        .transact(delete(list(vec![keyword("i/id"), text(&UUID.replace('-', ""))])))
        .await
        .expect("a deletion");
    assert_eq!(program.query("[:find ?n :where [_ :i/n ?n]]", vec![]).await.expect("a result"), ["2"]);
}
