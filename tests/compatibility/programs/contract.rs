//! Uses the generated types.

fn fragment() {
    use annalsdb::v1::{DatabaseOptions, ReadLevel, SchemaFlexibility, read_level::Level};

    // End struct literals with `..Default::default()`, and struct patterns with `..`.
    let options = DatabaseOptions { keep_history: Some(false), ..Default::default() };
    let DatabaseOptions { schema_flexibility, .. } = options;

    // An enum field is an `i32`. `try_from` fails for a value from a newer server.
    let declares_attributes = match SchemaFlexibility::try_from(schema_flexibility) {
        Ok(SchemaFlexibility::Unspecified | SchemaFlexibility::Write) => Some(true),
        Ok(SchemaFlexibility::Read) => Some(false),
        _ => None,
    };
    assert_eq!(declares_attributes, Some(true));

    // Give every match a wildcard arm. A `oneof` case from a newer server is decoded as `None`.
    let read = ReadLevel { level: Some(Level::AtLeastT(7)), ..Default::default() };
    let t = match read.level {
        Some(Level::AtLeastT(t) | Level::ExactlyT(t)) => Some(t),
        _ => None,
    };
    assert_eq!(t, Some(7));
}
