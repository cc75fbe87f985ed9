//! Reads the tables of a PostgreSQL database from its system catalogs.

use std::collections::HashMap;

use annals_edn::Error;
use annals_files::spelling::array::elements;

use crate::catalog::{Catalog, Column, ForeignKey, Index, IndexKind, Source, Table, quoted};
use crate::value::{Form, Scalar};

/// A partitioned table stands for its partitions. The tables of extensions are not the user's data.
const RELATIONS: &str = "
    SELECT c.oid, n.nspname, c.relname, c.relkind, obj_description(c.oid, 'pg_class')
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND NOT c.relispartition
      AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
      AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e')
    ORDER BY n.nspname <> 'public', n.nspname, c.relname";

/// A domain has the type that it is based on, and an array the type of its elements.
const COLUMNS: &str = "
    WITH RECURSIVE base (oid, base) AS (
        SELECT oid, oid FROM pg_type WHERE typtype <> 'd'
        UNION ALL SELECT t.oid, b.base FROM pg_type t JOIN base b ON t.typbasetype = b.oid)
    SELECT a.attrelid, a.attname, format_type(a.atttypid, a.atttypmod), coalesce(e.typname, t.typname), e.oid IS NOT NULL,
           a.attnotnull, a.atthasdef OR a.attidentity <> '', col_description(a.attrelid, a.attnum)
    FROM pg_attribute a JOIN base b ON b.oid = a.atttypid JOIN pg_type t ON t.oid = b.base
      LEFT JOIN base eb ON eb.oid = t.typelem AND t.typcategory = 'A' AND t.typdelim = ',' LEFT JOIN pg_type e ON e.oid = eb.base
    WHERE a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attrelid, a.attnum";

const INDEXES: &str = "
    SELECT i.indrelid, c.relname, i.indisprimary, i.indisunique, i.indpred IS NOT NULL,
           i.indexprs IS NOT NULL OR m.amname NOT IN ('btree', 'hash'),
           ARRAY(SELECT a.attname FROM unnest(i.indkey) WITH ORDINALITY k (n, at)
                 JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.n WHERE k.at <= i.indnkeyatts ORDER BY k.at)
    FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_am m ON m.oid = c.relam
    WHERE i.indisvalid ORDER BY c.relname";

const FOREIGN_KEYS: &str = "
    SELECT c.conrelid, CASE n.nspname WHEN 'public' THEN '' ELSE n.nspname || '.' END || t.relname,
           ARRAY(SELECT a.attname FROM unnest(c.conkey) WITH ORDINALITY k (n, at)
                 JOIN pg_attribute a ON a.attrelid = c.conrelid AND a.attnum = k.n ORDER BY k.at),
           ARRAY(SELECT a.attname FROM unnest(c.confkey) WITH ORDINALITY k (n, at)
                 JOIN pg_attribute a ON a.attrelid = c.confrelid AND a.attnum = k.n ORDER BY k.at)
    FROM pg_constraint c JOIN pg_class t ON t.oid = c.confrelid JOIN pg_namespace n ON n.oid = t.relnamespace
    WHERE c.contype = 'f' AND c.conparentid = 0 ORDER BY c.conkey, c.conname";

const OMITTED: &str = "
    SELECT conrelid, 'the constraint ' || pg_get_constraintdef(oid) FROM pg_constraint WHERE contype IN ('c', 'x')
    UNION ALL SELECT a.attrelid, 'the constraint ' || pg_get_constraintdef(c.oid) || ' of ' || a.attname
              FROM pg_constraint c JOIN pg_attribute a ON a.atttypid = c.contypid WHERE c.contype = 'c' AND NOT a.attisdropped
    UNION ALL SELECT tgrelid, 'the trigger ' || tgname FROM pg_trigger WHERE NOT tgisinternal
    UNION ALL SELECT polrelid, 'the row security policy ' || polname FROM pg_policy
    ORDER BY 2";

pub(super) fn read(source: &mut dyn Source) -> Result<Catalog, Error> {
    let (mut catalog, mut positions) = (Catalog::default(), HashMap::new());
    for row in source.strings(RELATIONS)? {
        let only = if row[3] == "r" { "ONLY " } else { "" };
        let table = Table {
            schema: Some(row[1].clone()).filter(|schema| schema != "public"),
            name: row[2].clone(),
            from: format!("{only}{}.{}", quoted(&row[1]), quoted(&row[2])),
            order: vec!["tableoid".to_owned(), "ctid".to_owned()],
            comment: row[4].clone(),
            ..Table::default()
        };
        if matches!(row[3].as_str(), "r" | "p") {
            positions.insert(row[0].clone(), catalog.tables.len());
            catalog.tables.push(table);
        } else {
            catalog.skipped.push(table.label());
        }
    }
    type Add = fn(&mut Table, &[String]);
    let parts: [(&str, Add); 4] = [
        (COLUMNS, add_column),
        (INDEXES, add_index),
        (FOREIGN_KEYS, add_foreign_key),
        (OMITTED, |table, row| table.omitted.push(row[1].clone())),
    ];
    for (query, add) in parts {
        for row in source.strings(query)? {
            if let Some(at) = positions.get(&row[0]) {
                add(&mut catalog.tables[*at], &row);
            }
        }
    }
    Ok(catalog)
}

fn add_column(table: &mut Table, row: &[String]) {
    let (base, is_array) = (row[3].as_str(), row[4] == "t");
    let scalar = match base {
        "bool" => Scalar::Boolean,
        "int2" | "int4" | "int8" | "oid" => Scalar::Long,
        "float4" | "float8" => Scalar::Double,
        "numeric" | "money" => Scalar::Bigdec,
        "date" | "timestamp" | "timestamptz" => Scalar::Instant,
        "uuid" => Scalar::Uuid,
        "bytea" => Scalar::Bytes,
        _ => Scalar::Text,
    };
    let mut forms = vec![Form { scalar, is_array, parses_text: true }];
    forms.push(Form { scalar: Scalar::Text, is_array: false, parses_text: true });
    forms.dedup();
    table.columns.push(Column {
        name: row[1].clone(),
        declared: row[2].clone(),
        cast: match (base, is_array) {
            ("money", false) => "::numeric",
            ("money", true) => "::numeric[]",
            _ => "",
        },
        forms,
        is_required: row[5] == "t",
        has_default: row[6] == "t",
        comment: row[7].clone(),
        caveat: match base {
            "json" | "jsonb" => Some("JSON is stored as a string"),
            "timestamp" => Some("times without a time zone are read as UTC"),
            "citext" => Some("comparisons become case-sensitive"),
            _ => None,
        },
    });
}

fn add_index(table: &mut Table, row: &[String]) {
    let [is_primary, is_unique, is_partial, is_special] = [2, 3, 4, 5].map(|at| row[at] == "t");
    if is_special {
        return table.omitted.push(format!("the index {}", row[1]));
    }
    let columns = names(&row[6]);
    let kind = match () {
        () if is_primary => IndexKind::Primary,
        () if is_unique && !is_partial => IndexKind::Unique,
        () => IndexKind::Plain,
    };
    if is_primary {
        table.order = columns.iter().map(|column| quoted(column)).collect();
    } else if is_unique && is_partial {
        table.omitted.push(format!("the uniqueness of the partial index {}", row[1]));
    }
    table.indexes.push(Index { kind, columns });
}

fn add_foreign_key(table: &mut Table, row: &[String]) {
    table.foreign_keys.push(ForeignKey {
        target: row[1].clone(),
        columns: names(&row[2]),
        target_columns: names(&row[3]),
    });
}

fn names(array: &str) -> Vec<String> {
    elements(array).unwrap_or_default().into_iter().flatten().collect()
}
