//! A key of several columns, which is stored as a composite tuple with a unique identity.

use annals_edn::{Code, Edn, Error, Keyword, Node};

use crate::schema::{Attribute, Schema, Type, Unique};

/// The composite that identifies the entities of a file.
pub struct Composite {
    /// Its ident.
    pub ident: Keyword,
    /// The attributes of the key columns, in the order of its slots.
    members: Vec<Keyword>,
}

impl Composite {
    /// The composite of `members` in `schema`, or else a new one, which is added to `schema` and `declared`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if a new one is needed but no member `is_new`: existing entities would have no tuple, so
    /// their records would duplicate them.
    pub fn of(
        members: Vec<Keyword>,
        is_new: bool,
        schema: &mut Schema,
        declared: &mut Vec<Edn>,
    ) -> Result<Composite, Error> {
        if let Some((ident, members)) = schema.composite_identity(&members) {
            return Ok(Composite { ident, members });
        }
        let rest: String = members[1..].iter().map(|member| format!("+{}", member.name())).collect();
        let ident = Keyword::new(format!("{}{rest}", members[0].as_str()));
        let composite = Composite { ident, members };
        let declaration = composite.declaration();
        if !is_new || schema.get(composite.ident.as_str()).is_some() {
            let message = "the attributes of the key columns already exist, and have no composite identity";
            return Err(Error::new(Code::InvalidArgument, message).hint(format!(
                "add {declaration} to the schema with 'annals schema apply', which computes it for existing entities"
            )));
        }
        let tuple = Attribute::simple(composite.ident.clone(), Type::Tuple(Vec::new()));
        schema.insert(Attribute { unique: Some(Unique::Identity), composite: true, ..tuple });
        declared.push(declaration);
        Ok(composite)
    }

    /// True for the attribute of a key column.
    pub fn has_member(&self, ident: &Keyword) -> bool {
        self.members.contains(ident)
    }

    /// Adds the tuple to an entity map, because a transaction resolves only the identities that it states.
    pub fn identify(&self, mut entity: Edn) -> Edn {
        let slot = |member: &Keyword| entity.get(member.as_str()).cloned().unwrap_or_else(Edn::nil);
        let slots: Vec<Edn> = self.members.iter().map(slot).collect();
        if let Node::Map(entries) = &mut entity.node
            && !slots.iter().all(Edn::is_nil)
        {
            entries.push((Edn::keyword(self.ident.shared().clone()), Edn::vector(slots)));
        }
        entity
    }

    fn declaration(&self) -> Edn {
        let members = self.members.iter().map(|member| Edn::keyword(member.as_str())).collect();
        let entries = [
            ("db/ident", Edn::keyword(self.ident.as_str())),
            ("db/valueType", Edn::keyword("db.type/tuple")),
            ("db/tupleAttrs", Edn::vector(members)),
            ("db/cardinality", Edn::keyword("db.cardinality/one")),
            ("db/unique", Edn::keyword("db.unique/identity")),
        ];
        Edn::map(entries.into_iter().map(|(key, value)| (Edn::keyword(key), value)).collect())
    }
}
