//! The model of a schema: attributes, the names that resolve to them, and the functions and the spec that use them.

use std::collections::{BTreeMap, BTreeSet};

/// The identity of an attribute, which no rename changes: its position in [`Schema::attributes`].
pub type Attr = usize;

/// Identifies a row. It is the only attribute that every row has.
pub const KEY: Attr = 0;
/// The name of the tenant that owns a row.
pub const TENANT: Attr = 1;
pub const TITLE: Attr = 2;
const SECRET: Attr = 3;
pub const TAGS: Attr = 5;

/// The namespace of all attributes of the application.
pub const NAMESPACE: &str = ":app/";

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Key,
    Text,
    /// Any number of texts.
    Tags,
    Reference,
    /// A unique tuple of two other attributes.
    Composite([Attr; 2]),
}

#[derive(Clone)]
pub struct Attribute {
    pub name: String,
    pub kind: Kind,
    pub no_history: bool,
    pub indexed: bool,
    /// For a checked reference: the name by which it requires [`KEY`], and what deleting its target does.
    pub rule: Option<(String, &'static str)>,
}

#[derive(Clone)]
pub struct Schema {
    pub attributes: Vec<Attribute>,
    /// Current names, and former ones that no other attribute has taken.
    pub names: BTreeMap<String, Attr>,
    /// The names in the functions and the spec.
    pub mentioned: BTreeSet<String>,
    /// What [`Policy::AllButHidden`] hides.
    pub hidden: Attr,
}

/// What a tenant can read and write of its own rows.
#[derive(Clone, Copy, Debug)]
pub enum Policy {
    All,
    AllButHidden,
    /// The key, the tenant and the title.
    Listed,
}

impl Policy {
    pub const ALL: [Policy; 3] = [Policy::All, Policy::AllButHidden, Policy::Listed];

    pub fn predicate(self) -> &'static str {
        match self {
            Policy::All => "(rules/owns? ?e ?claim/tenant)",
            Policy::AllButHidden => "(rules/not-hidden? ?e ?a ?claim/tenant)",
            Policy::Listed => "(rules/listed? ?e ?a ?claim/tenant)",
        }
    }

    pub fn permits(self, schema: &Schema, a: Attr) -> bool {
        match self {
            Policy::All => true,
            Policy::AllButHidden => a != schema.hidden && !schema.composites_of(schema.hidden).contains(&a),
            Policy::Listed => [KEY, TENANT, TITLE].contains(&a),
        }
    }
}

impl Schema {
    /// The attributes that every life begins with.
    pub fn initial() -> Schema {
        let mut schema = Schema {
            attributes: Vec::new(),
            names: BTreeMap::new(),
            mentioned: BTreeSet::new(),
            hidden: SECRET,
        };
        for (name, kind) in [
            ("key", Kind::Key),
            ("tenant", Kind::Text),
            ("title", Kind::Text),
            ("secret", Kind::Text),
            ("token", Kind::Text),
            ("tags", Kind::Tags),
            ("parent", Kind::Reference),
        ] {
            let a = schema.add(format!("{NAMESPACE}{name}"), kind);
            schema.attributes[a].no_history = name == "token";
        }
        schema
    }

    pub fn add(&mut self, name: String, kind: Kind) -> Attr {
        self.names.insert(name.clone(), self.attributes.len());
        self.attributes.push(Attribute { name, kind, no_history: false, indexed: false, rule: None });
        self.attributes.len() - 1
    }

    pub fn rename(&mut self, a: Attr, name: &str) {
        self.names.insert(name.to_owned(), a);
        self.attributes[a].name = name.to_owned();
    }

    pub fn name(&self, a: Attr) -> &str {
        &self.attributes[a].name
    }

    pub fn kind(&self, a: Attr) -> Kind {
        self.attributes[a].kind
    }

    /// The attribute whose current name is `name`; `None` for a name outside the application.
    pub fn called(&self, name: &str) -> Option<Attr> {
        let found = self.attributes.iter().position(|attribute| attribute.name == name);
        assert!(found.is_some() || !name.starts_with(NAMESPACE), "no attribute is now called {name}");
        found
    }

    pub fn on_delete(&self, a: Attr) -> Option<&'static str> {
        self.attributes[a].rule.as_ref().map(|(_, on_delete)| *on_delete)
    }

    /// Whether a function, a checked reference or the spec mentions a name that means another attribute in `after`.
    pub fn is_redirected_by(&self, after: &Schema) -> bool {
        let targets = self.attributes.iter().filter_map(|attribute| Some(&attribute.rule.as_ref()?.0));
        self.mentioned.iter().chain(targets).any(|name| self.names.get(name) != after.names.get(name))
    }

    pub fn matching(&self, wanted: impl Fn(Attr, Kind) -> bool) -> Vec<Attr> {
        (0..self.attributes.len()).filter(|a| wanted(*a, self.kind(*a))).collect()
    }

    pub fn composites_of(&self, member: Attr) -> Vec<Attr> {
        self.matching(|_, kind| matches!(kind, Kind::Composite(members) if members.contains(&member)))
    }

    /// The transaction form that installs `a`.
    pub fn declaration(&self, a: Attr) -> String {
        let Attribute { name, kind, no_history, .. } = &self.attributes[a];
        let value_type = match kind {
            Kind::Key => "long :db/unique :db.unique/identity".to_owned(),
            Kind::Text | Kind::Tags => format!("string :db/fulltext {}", a != SECRET),
            Kind::Reference => "ref".to_owned(),
            Kind::Composite([x, y]) => {
                format!(
                    "tuple :db/tupleAttrs [{} {}] :db/unique :db.unique/value",
                    self.name(*x),
                    self.name(*y)
                )
            }
        };
        let cardinality = if *kind == Kind::Tags { "many" } else { "one" };
        let history = if *no_history { " :db/noHistory true" } else { "" };
        format!(
            "{{:db/ident {name} :db/valueType :db.type/{value_type} :db/cardinality :db.cardinality/{cardinality}{history}}}"
        )
    }

    /// The transaction forms that define the functions and the spec with the current names.
    pub fn define(&mut self) -> String {
        let names = [KEY, TENANT, TITLE, TAGS, self.hidden].map(|a| self.name(a).to_owned());
        self.mentioned = names.iter().cloned().collect();
        let [key, tenant, title, tags, hidden] = names;
        format!(
            "{{:db/ident :rules/owns? :db/fn {{:params [?e ?tenant] :where [[?e {tenant} ?tenant]]}}}} \
             {{:db/ident :rules/not-hidden? :db/fn {{:params [?e ?a ?tenant] \
               :where [[?e {tenant} ?tenant] (not [?a :db/ident {hidden}])]}}}} \
             {{:db/ident :rules/listed? :db/fn {{:params [?e ?a ?tenant] :where [[?e {tenant} ?tenant] \
               (or [?a :db/ident {key}] [?a :db/ident {tenant}] [?a :db/ident {title}])]}}}} \
             {{:db/ident :rules/retitle :db/fn {{:params [?e ?title] :tx [[:db/add ?e {title} ?title]]}}}} \
             {{:db/ident :rules/pass-tag :db/fn {{:params [?from ?to] \
               :where [[(q [:find (min ?tag) . :in $ ?from ?to \
                            :where [?from {tags} ?tag] (not [?to {tags} ?tag])] $ ?from ?to) ?least]] \
               :tx [[:db/retract ?from {tags} ?least] [:db/add ?to {tags} ?least]]}}}} \
             {{:db/ident :rules/titled :db.entity/attrs [{title}]}}"
        )
    }
}
