//! The state of a resumable read: validation of its resume token, the rows to return, and the tokens to issue.

use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_wire::{Message, v1};

use super::cursor::Page;
use super::cursor::seal::{Seal, Terms};
use super::cursor::token::{Lead, Token, hash};
use super::request::{Options, Resolver};
use super::result_version::ResultVersion;
use super::speculate::clock;
use super::stream::Delivery;
use crate::Result;
use crate::api::Api;

/// How long a result that a policy restricts can be resumed.
const RESTRICTED_LIFETIME_MS: i64 = 15 * 60 * 1000;

/// A request whose result can be resumed from a token.
pub(super) trait Resumable: Message + Clone {
    const KIND: &str;

    fn options(&self) -> Option<&v1::StreamOptions>;

    /// A copy of the request with different options.
    fn with(&self, options: Option<v1::StreamOptions>) -> Self;

    fn database_mut(&mut self) -> &mut v1::DatabaseValue;

    /// The hash that ties a token to its request. It excludes the token, timeout, sizes, row format and statistics
    /// flag, and also the minimum freshness, because the token fixes the basis. Absent and empty messages hash alike.
    fn identity(&self) -> u64 {
        let mut plain = self.plain();
        let database = plain.database_mut();
        database.view.get_or_insert_default();
        database.read_level.take_if(|level| !matches!(level.level, Some(v1::read_level::Level::ExactlyT(_))));
        database.seen_incarnation.clear();
        database.seen_mark = 0;
        hash(&[Self::KIND.as_bytes(), &plain.encode_to_vec()])
    }

    fn plain(&self) -> Self {
        self.with(Some(v1::StreamOptions {
            timeout_ms: 0,
            chunk_bytes: 0,
            chunk_rows: 0,
            want_stats: false,
            row_format: 0,
            answer_bytes: 0,
            resume_token: Vec::new().into(),
            ..self.options().cloned().unwrap_or_default()
        }))
    }
}

macro_rules! resumable {
    ($($request:ident $kind:literal),*) => {
        $(impl Resumable for v1::$request {
            const KIND: &str = $kind;

            fn options(&self) -> Option<&v1::StreamOptions> {
                self.options.as_ref()
            }

            fn with(&self, options: Option<v1::StreamOptions>) -> Self {
                Self { options, ..self.clone() }
            }

            fn database_mut(&mut self) -> &mut v1::DatabaseValue {
                self.database.get_or_insert_default()
            }
        })*
    };
}

resumable!(QueryRequest "query", DatomsRequest "datoms", LogRequest "log", IndexPullRequest "index-pull");

/// A read in progress: its caller, its options, its token if it resumes a result, and its identity.
pub(super) struct ReadContext<'a> {
    api: &'a Api,
    caller: &'a Caller,
    pub(super) options: Options,
    /// The maximum number of rows in a chunk, or 0.
    pub(super) chunk_rows: u32,
    seal: Seal,
    token: Option<Token>,
    /// The terms of `token`. Empty for a new result.
    terms: Terms,
    identity: u64,
    pub(super) version: ResultVersion,
}

impl<'a> ReadContext<'a> {
    pub(super) fn new(api: &'a Api, request: &impl Resumable, caller: &'a Caller) -> Result<Self> {
        let identity = request.identity();
        let options = Options::of(request.options())?;
        let seal = Seal::new(&api.peer.access(), caller.principal());
        let (token, terms) = match options.token.as_slice() {
            [] => (None, Terms::default()),
            bytes => seal.open(bytes, clock()).map(|(token, terms)| (Some(token), terms))?,
        };
        let version = ResultVersion::new(identity, token.as_ref().map(|token| token.request));
        if !version.resumes_versioned() && token.as_ref().is_some_and(|token| token.request != identity) {
            return Err(Error::new(Code::CursorMismatch, "the resume token belongs to a different request")
                .hint("send the token with the original request, or send this request without a token"));
        }
        let chunk_rows = request.options().map_or(0, |options| options.chunk_rows);
        Ok(Self { api, caller, options, chunk_rows, seal, token, terms, identity, version })
    }

    pub(super) fn resolver(&self) -> Resolver<'a> {
        let fixed = self.token.as_ref().map(|token| token.databases.clone());
        Resolver::for_caller(self.api, self.caller, self.options.deadline, fixed).with_terms(&self.terms)
    }

    /// The number of rows delivered before the token.
    pub(super) fn delivered(&self) -> u64 {
        self.token.as_ref().map_or(0, |token| token.rows)
    }

    fn lead(&self) -> Option<Lead> {
        self.token.as_ref().and_then(|token| token.lead.clone())
    }

    pub(super) fn window(&self) -> Page {
        let delivered = self.delivered();
        Page {
            skip: self.options.offset + delivered,
            limit: self.options.limit.map(|limit| limit.saturating_sub(delivered)),
            lead: self.lead(),
        }
    }

    pub(super) fn delivery(&self, mut resolver: Resolver<'_>) -> Delivery {
        // A resumed result keeps its expiry, so that a policy is never evaluated further in the past than this.
        let lifetime = || clock().saturating_add(RESTRICTED_LIFETIME_MS);
        let expires_ms = self.terms.expires_ms.or_else(|| resolver.is_restricted().then(lifetime));
        let terms = Terms { expires_ms, policies: resolver.take_policies(), history: resolver.history() };
        let (request, seal, read) = (self.identity, self.seal.clone(), resolver.into_read());
        let version = self.version.clone();
        Delivery {
            served_by: self.api.endpoint.clone(),
            cursor_id: request.to_be_bytes(),
            row_format: self.options.row_format,
            chunk_bytes: self.options.chunk_bytes,
            answer_bytes: self.options.answer_bytes,
            deadline: self.options.deadline,
            rows_before: self.delivered(),
            lead: self.lead(),
            token: Box::new(move |rows, lead| {
                let request = version.token_hash(request);
                seal.close(&Token { request, rows, databases: read.clone(), lead }, &terms)
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use v1::read_level::Level;

    use super::*;

    #[test]
    fn minimum_freshness_does_not_change_the_identity() {
        let read = |level| {
            let read_level = Some(v1::ReadLevel { level: Some(level) });
            let seen_incarnation = vec![1; 16].into();
            let database = Some(v1::DatabaseValue { read_level, seen_incarnation, ..Default::default() });
            v1::QueryRequest { database, ..Default::default() }.identity()
        };
        assert_eq!(read(Level::AtLeastT(3)), read(Level::AtLeastT(9)));
        assert_eq!(read(Level::AtLeastT(3)), v1::QueryRequest::default().identity());
        assert_ne!(read(Level::ExactlyT(3)), read(Level::ExactlyT(4)));
    }
}
