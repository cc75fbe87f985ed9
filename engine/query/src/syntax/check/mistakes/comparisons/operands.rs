//! Checks the operands of `=`, `<`, `contains?` and the like.

use annals_db::ValueType;
use annals_edn::{Edn, Error, Node};

use super::mixed::add_other_numbers;
use super::{Checker, mismatch};
use crate::functions::conversion::keyword;
use crate::syntax::ast::{Arg, Call, Clause, ConstId, Query, SourceId, VarId};
use crate::syntax::check::mistakes::conversion::{Conversion, convert, incomparable};
use crate::syntax::check::mistakes::edits::Adaptation;
use crate::syntax::check::mistakes::inference::Scope;
use crate::syntax::check::mistakes::types::{Kind, Relation, Types};
use crate::syntax::check::mistakes::usage::{Expected, LiteralTest, Subject, Use};

/// A call that compares its arguments.
#[derive(Clone, Copy)]
pub(super) struct Site<'s, 'q> {
    pub call: &'q Call,
    pub scope: &'s Scope<'s>,
    /// Whether an input can be meant for another comparison.
    pub is_alternative: bool,
}

/// The variable that another operand is compared with.
#[derive(Clone, Copy)]
pub(super) struct Target {
    pub var: VarId,
    pub kind: Kind,
    pub relation: Relation,
    /// Whether a literal of another type is left as it is, because it is meant for another caller or as a default.
    pub is_lenient: bool,
}

impl<'q> Checker<'_, 'q> {
    pub(super) fn equality(&mut self, site: Site<'_, 'q>) -> Result<(), Error> {
        self.set_equality(site);
        self.compare_neighbors(site, Relation::Equality)
    }

    pub(super) fn order(&mut self, site: Site<'_, 'q>) -> Result<(), Error> {
        self.compare_neighbors(site, Relation::Order)
    }

    /// Checks a call whose arguments are a collection and one of its keys.
    pub(super) fn membership(&mut self, site: Site<'_, 'q>) -> Result<(), Error> {
        let target = self.target(site, 1, Relation::Equality);
        match site.call.args[0] {
            Arg::Const(id) => self.literal_collection(site, id, target)?,
            Arg::Var(collection) => {
                self.entity_key(site.call);
                self.variable_collection(site, collection, target);
                self.key_among_references(site, collection)?;
            }
            Arg::Source(_) => {}
        }
        self.key_by_meaning(site);
        Ok(())
    }

    fn compare_neighbors(&mut self, site: Site<'_, 'q>, relation: Relation) -> Result<(), Error> {
        let args = &site.call.args;
        // Constants that are not next to a variable must get the same form as those that are.
        let first = args.iter().position(|arg| matches!(arg, Arg::Var(_)));
        let distant = (0..args.len()).filter_map(|at| Some((first.filter(|it| it.abs_diff(at) > 1)?, at)));
        for (left, right) in (1..args.len()).map(|right| (right - 1, right)).chain(distant) {
            self.mixed_operands(site, (left, right), relation);
            for (own, other) in [(left, right), (right, left)] {
                self.tuple_elements(site, (own, other), relation)?;
                let Some(target) = self.target(site, own, relation) else { continue };
                match site.call.args[other] {
                    Arg::Var(var) => self.variable(site, other, var, target)?,
                    Arg::Const(id) => self.literal(site, (own, other), id, target)?,
                    Arg::Source(_) => {}
                }
            }
        }
        Ok(())
    }

    pub(super) fn target(&self, site: Site<'_, 'q>, position: usize, relation: Relation) -> Option<Target> {
        let Arg::Var(var) = site.call.args[position] else { return None };
        let kind = self.kind(site, var);
        let is_generic = kind.is_inherited && site.scope.is_alternative;
        Some(Target { var, kind, relation, is_lenient: is_generic || (kind.is_entity && kind.may_be_name()) })
    }

    /// A rule that tests the type of a parameter is written for more types than its callers pass.
    fn kind(&self, site: Site<'_, 'q>, var: VarId) -> Kind {
        let kind = site.scope.kind(var);
        let is_certain =
            !kind.is_inherited && !site.scope.is_alternative && kind.types().stored().count() == 1;
        if self.usages.type_tested.has(var) && !is_certain {
            Kind { source: kind.source, ..Kind::default() }
        } else {
            kind
        }
    }

    /// Compares `var`, which is the argument at `position`, with `target`.
    pub(super) fn variable(
        &mut self,
        site: Site<'_, 'q>,
        position: usize,
        var: VarId,
        target: Target,
    ) -> Result<(), Error> {
        let (kind, types) = (self.kind(site, var), target.kind.types());
        let entities = target.kind.entities().filter(|_| target.relation == Relation::Equality);
        let is_resolved = |x: Kind, y: Kind| {
            target.relation == Relation::Equality && x.may_be_name() && y.entities().is_some()
        };
        if is_resolved(kind, target.kind)
            || (is_resolved(kind, kind) && target.kind.types().meets(Types::INTEGERS))
        {
            let source = entities.or(kind.entities()).expect("one of them stands for entities");
            self.resolve(site, position, source, None);
        } else if kind.held == Some(Types::ANY) && target.has_some_references() && types != Types::ANY {
            self.resolve_like(site, position, target);
        }
        match target.usage() {
            Some(usage) => {
                let slots = self.element_types(site, target);
                let expected = Expected { slots, ..self.expected(usage, target.var, site.call.at.0) };
                self.usages.expect(var, expected, site.is_alternative);
            }
            None => self.usages.add_open_use(var),
        }
        let is_lenient = site.scope.is_alternative && (kind.is_inherited || target.kind.is_inherited);
        if is_lenient
            || types.relates_to(kind.types(), target.relation)
            || is_resolved(kind, target.kind)
            || is_resolved(target.kind, kind)
        {
            return Ok(());
        }
        let name = |var| Subject::Variable(self.inference.query.name(var).clone());
        Err(mismatch((&name(target.var), types), (&name(var), kind.types())).at(site.call.at.0))
    }

    /// Compares `target` with the constant `id`. `positions` are those of both among the arguments.
    pub(super) fn literal(
        &mut self,
        site: Site<'_, 'q>,
        positions: (usize, usize),
        id: ConstId,
        target: Target,
    ) -> Result<(), Error> {
        let written = self.constant(id);
        // It is a common way to say that there is a value, and gives that result.
        if written.is_nil() && matches!(site.call.function.name(), "not=" | "distinct?" | ".equals") {
            return Ok(());
        }
        let converted = self.element(site, written, target)?;
        let form = converted.as_ref().unwrap_or(written);
        self.resolve_literals(site, positions, &[form], target);
        if let Some(form) = converted {
            self.edits.replace(id, written, form);
        }
        Ok(())
    }

    pub(super) fn literal_collection(
        &mut self,
        site: Site<'_, 'q>,
        id: ConstId,
        key: Option<Target>,
    ) -> Result<(), Error> {
        let written = self.constant(id);
        let mut form = written.clone();
        let mut is_changed = false;
        if let Node::Vector(items) | Node::List(items) = &mut form.node {
            form.node = Node::Set(std::mem::take(items));
            is_changed = true;
        }
        if let Some(key) = key {
            let (elements, is_lenient): (Vec<&mut Edn>, bool) = match &mut form.node {
                Node::Set(items) => (items.iter_mut().collect(), key.is_lenient),
                // A map can have entries for other lookups, such as a default.
                Node::Map(entries) => (entries.iter_mut().map(|(key, _)| key).collect(), true),
                _ => return Ok(()),
            };
            for element in elements.into_iter().filter(|element| !element.is_nil()) {
                if let Some(converted) = self.element(site, element, Target { is_lenient, ..key })? {
                    element.node = converted.node;
                    is_changed = true;
                }
            }
            is_changed |= add_other_numbers(&mut form, key.kind.types());
            self.resolve_literals(site, (1, 0), &keys(&form).unwrap_or_default(), key);
        }
        if is_changed {
            self.edits.replace(id, written, form);
        }
        Ok(())
    }

    fn variable_collection(&mut self, site: Site<'_, 'q>, collection: VarId, key: Option<Target>) {
        let types = site.scope.kind(collection).types();
        if types.meets(Types::VECTOR) {
            self.edits.adapt(self.inference.query, site.call, 0, Adaptation::Members);
        }
        let Some(key) = key else { return self.usages.add_open_use(collection) };
        self.usages.add_open_use(key.var);
        match key.kind.entities() {
            // The keys of a pulled map or of an entity are idents, which must not be compared with an id.
            _ if !types.meets(Types::VECTOR | Types::KEYED) => {}
            Some(source) => {
                self.resolve(site, 0, source, None);
                if key.kind.may_be_name() {
                    self.resolve(site, 1, source, None);
                }
            }
            None if key.has_some_references() && key.kind.types() != Types::ANY => {
                self.resolve_like(site, 0, key)
            }
            None => {}
        }
        match key.usage() {
            Some(usage) => {
                let expected =
                    Expected { of_elements: true, ..self.expected(usage, key.var, site.call.at.0) };
                self.usages.expect(collection, expected, site.is_alternative);
            }
            None => self.usages.add_open_use(collection),
        }
    }

    /// Checks one literal that is compared with `target`. Returns what replaces it, if anything does.
    pub(super) fn element(
        &mut self,
        site: Site<'_, 'q>,
        form: &Edn,
        target: Target,
    ) -> Result<Option<Edn>, Error> {
        let own = match target.relation {
            Relation::Equality => Use::Constant(form.clone()),
            Relation::Order => Use::Typed(Types::of_form(form), Relation::Order),
        };
        self.usages.expect(
            target.var,
            Expected::new(own, Subject::Value, site.call.at.0),
            site.is_alternative,
        );
        let subject = Subject::Variable(self.inference.query.name(target.var).clone());
        let mut types = target.kind.types();
        if let Some(Use::Reference(source)) = target.usage() {
            let spelled = self.spelled_identifier(form, source);
            let identifier = spelled.as_ref().unwrap_or(form);
            if Types::of_form(identifier).meets(Types::NAMES) {
                let expected = vec![Expected::new(Use::Reference(source), subject, site.call.at.0)];
                let test = LiteralTest { form: Edn { span: form.span, ..identifier.clone() }, expected };
                self.literals.extend((!target.is_lenient).then_some(test));
                return Ok(spelled);
            }
            types = ValueType::Ref.into();
        }
        // The value of a variable attribute can be any keyword, and so can one whose type the query tests.
        if target.has_some_references()
            && target.kind.held.is_some()
            && !target.is_lenient
            && let Some(source) = self.likely_database(site, target)
        {
            self.reject_misspelled_ident(site, form, source);
        }
        if types == Types::ANY
            || (target.has_some_references() && self.database_of(site, target, form).is_some())
        {
            return Ok(None);
        }
        match convert(form, types, target.relation) {
            Conversion::Unneeded => Ok(None),
            Conversion::To(node) => Ok(Some(Edn::new(node))),
            Conversion::Impossible if target.is_lenient && target.relation == Relation::Equality => Ok(None),
            Conversion::Impossible => {
                Err(incomparable(subject, types, form).at(form.span).at(site.call.at.0))
            }
        }
    }

    /// The ident that a string spells. Without a colon, it must exist.
    fn spelled_identifier(&self, form: &Edn, source: SourceId) -> Option<Edn> {
        let text = form.as_str()?;
        let name = keyword(text)?;
        let exists = self.inference.schema(source)?.entid(&name).is_some();
        (exists || text.starts_with(':')).then(|| Edn::new(Node::Keyword(name)))
    }

    /// Resolves the identifiers among `forms`, which are in one argument, and in `target` too if it can hold some.
    fn resolve_literals(
        &mut self,
        site: Site<'_, 'q>,
        (own, other): (usize, usize),
        forms: &[&Edn],
        target: Target,
    ) {
        if let Some(Use::Reference(source)) = target.usage() {
            if forms.iter().any(|form| Types::of_form(form).meets(Types::NAMES)) {
                self.resolve(site, other, source, None);
            }
            if target.kind.may_be_name() {
                self.resolve(site, own, source, None);
            }
        } else if target.has_some_references()
            && let Some(source) = forms.iter().find_map(|form| self.database_of(site, target, form))
        {
            self.resolve(site, other, source, Some(target.var));
        }
    }

    /// The database of the references in `target`, if `form` is an ident or a lookup ref there.
    fn database_of(&self, site: Site<'_, 'q>, target: Target, form: &Edn) -> Option<SourceId> {
        let source = self.likely_database(site, target)?;
        let schema = self.inference.schema(source)?;
        let is_identifier = match &form.node {
            Node::Keyword(name) => schema.entid(name).is_some(),
            Node::Vector(parts) if parts.len() == 2 => parts[0]
                .as_keyword()
                .and_then(|name| schema.attribute_of(name))
                .is_some_and(|it| it.unique.is_some()),
            _ => false,
        };
        is_identifier.then_some(source)
    }

    pub(super) fn has_database(&self) -> bool {
        self.first_database().is_some()
    }

    pub(super) fn first_database(&self) -> Option<SourceId> {
        let mut sources = (0..self.inference.query.sources.len() as u16).map(SourceId);
        sources.find(|source| self.inference.schema(*source).is_some())
    }

    /// A reference that an input brings is taken for one of the first database.
    pub(super) fn likely_database(&self, site: Site<'_, 'q>, target: Target) -> Option<SourceId> {
        target.kind.source.or(site.scope.caller).or_else(|| self.first_database())
    }

    pub(super) fn resolve_like(&mut self, site: Site<'_, 'q>, position: usize, target: Target) {
        if let Some(source) = self.likely_database(site, target) {
            self.resolve(site, position, source, Some(target.var));
        }
    }

    /// Resolves the argument at `position`: in every row, or in those in which `like` is a reference.
    fn resolve(&mut self, site: Site<'_, 'q>, position: usize, source: SourceId, like: Option<VarId>) {
        let source = site.source(source);
        let adaptation = like.map_or(Adaptation::Resolve(source), |var| Adaptation::ResolveLike(source, var));
        self.edits.adapt(self.inference.query, site.call, position, adaptation);
    }
}

impl Site<'_, '_> {
    /// How a clause here names `source`. Each call of a rule can read another database.
    pub(super) fn source(self, source: SourceId) -> SourceId {
        if self.scope.caller == Some(source) { SourceId::CALLER } else { source }
    }
}

impl Target {
    /// What it expects of the other operand; `None` if any value may be right.
    fn usage(self) -> Option<Use> {
        let types = self.kind.types();
        match self.kind.entities() {
            Some(source) if self.relation == Relation::Equality => Some(Use::Reference(source)),
            _ if types == Types::ANY => None,
            _ if self.has_some_references() => Some(Use::Typed(types | Types::NAMES, self.relation)),
            _ => Some(Use::Typed(types, self.relation)),
        }
    }

    /// Whether only a row can tell if it is a reference, as for `get-else` or the value of a variable attribute.
    fn has_some_references(self) -> bool {
        self.relation == Relation::Equality
            && self.kind.entities().is_none()
            && self.kind.types().has(ValueType::Ref)
    }
}

/// The elements of a literal set, or the keys of a literal map.
pub(super) fn keys(form: &Edn) -> Option<Vec<&Edn>> {
    match &form.node {
        Node::Set(items) => Some(items.iter().collect()),
        Node::Map(entries) => Some(entries.iter().map(|(key, _)| key).collect()),
        _ => None,
    }
}

/// Whether `contains?` tests an index: a literal one, or one with which its conjunction reads the collection.
pub(super) fn tests_index(query: &Query, test: &Call, siblings: &[Clause]) -> bool {
    let is_same = |x: &Arg, y: &Arg| match (x, y) {
        (Arg::Const(x), Arg::Const(y)) => query.constant(*x) == query.constant(*y),
        _ => x == y,
    };
    let reads = |clause: &Clause| {
        matches!(clause, Clause::Function(call, _)
            if matches!(call.function.name(), "nth" | "get")
                && call.args.iter().zip(&test.args).all(|(x, y)| is_same(x, y)))
    };
    match test.args[..] {
        [Arg::Const(id), _] if query.constant(id).as_seq().is_none() => false,
        [_, Arg::Const(id)] => query.constant(id).as_long().is_some(),
        _ => siblings.iter().any(reads),
    }
}
