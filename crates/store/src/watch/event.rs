//! An event that several watches share.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kontiki_kv::Event;

/// An event that several watches share. It also keeps its encoded form for clients, so each form is created only once.
#[derive(Clone)]
pub struct SharedEvent(Arc<EncodedEvent>);

struct EncodedEvent {
    event: Event,
    /// Encoded without and with the previous value.
    encoded: [OnceLock<Bytes>; 2],
}

impl SharedEvent {
    /// The event in the form that a server sends, with or without the previous value. None if nobody else has the event
    /// and the form does not exist yet, because then it is not worth keeping.
    pub fn encoded(&self, prev_kv: bool, encode: impl FnOnce(&Event) -> Bytes) -> Option<&Bytes> {
        // An event without a previous value has only one form.
        let form = &self.0.encoded[usize::from(prev_kv && self.0.event.prev_kv.is_some())];
        if Arc::strong_count(&self.0) == 1 {
            return form.get();
        }
        Some(form.get_or_init(|| encode(&self.0.event)))
    }
}

impl From<Event> for SharedEvent {
    fn from(event: Event) -> SharedEvent {
        SharedEvent(Arc::new(EncodedEvent { event, encoded: Default::default() }))
    }
}

impl Deref for SharedEvent {
    type Target = Event;

    fn deref(&self) -> &Event {
        &self.0.event
    }
}

impl PartialEq for SharedEvent {
    fn eq(&self, other: &SharedEvent) -> bool {
        **self == **other
    }
}

impl Eq for SharedEvent {}

impl fmt::Debug for SharedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.event.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kontiki_kv::{EventKind, KeyValue};

    #[test]
    fn a_form_is_made_once_and_for_others_only() {
        let kv = KeyValue { key: "k".into(), ..KeyValue::default() };
        let event = SharedEvent::from(Event { kind: EventKind::Put, kv: kv.clone(), prev_kv: Some(kv) });
        assert_eq!(event.encoded(false, |_| unreachable!("nobody shares it")), None);
        let other = event.clone();
        assert_eq!(event.encoded(false, |_| "plain".into()), Some(&"plain".into()));
        assert_eq!(other.encoded(true, |_| "previous".into()), Some(&"previous".into()));
        assert_eq!(other.encoded(false, |_| unreachable!("it is made")), Some(&"plain".into()));
        drop(event);
        assert_eq!(other.encoded(true, |_| unreachable!("it is made")), Some(&"previous".into()));
    }
}
