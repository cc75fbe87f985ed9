//! Keeps the reservation of a call until its response begins, or until its read has been parsed.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::Reservation;

type Slot = Mutex<Option<Arc<Reservation>>>;

tokio::task_local! {
    static CURRENT: Arc<Slot>;
}

/// The place of a call's reservation. It holds nothing outside a call, or once the response has begun.
#[derive(Clone, Default)]
pub struct Held(Weak<Slot>);

impl Held {
    /// The place of the call that this task is serving.
    #[must_use]
    pub fn current() -> Held {
        Held(CURRENT.try_with(Arc::downgrade).unwrap_or_default())
    }

    /// Keeps `reservation` instead of the previous one.
    pub fn hold(&self, reservation: Arc<Reservation>) {
        self.replace(Some(reservation));
    }

    /// Gives up the reservation, because the resident size now covers the request.
    pub fn release(&self) {
        self.replace(None);
    }

    fn replace(&self, reservation: Option<Arc<Reservation>>) {
        if let Some(slot) = self.0.upgrade() {
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = reservation;
        }
    }
}

/// Gives `call` a place for its reservation, until it completes.
pub(crate) async fn holding<F: Future>(call: F) -> F::Output {
    CURRENT.scope(Arc::default(), call).await
}
