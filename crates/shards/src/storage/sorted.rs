//! A small sorted map whose searches rarely touch its keys.
//!
//! Each key is a separate allocation, so comparing it is usually a CPU cache miss. Neighbouring keys have a long common prefix,
//! and mostly differ in the eight bytes after it. These bytes, the key's *head*, are kept in the array that is searched.

use bytes::Bytes;

/// An insertion takes linear time, so this is meant for a few hundred entries.
pub struct SortedMap<V> {
    /// All keys begin with it.
    prefix: Vec<u8>,
    slots: Vec<Slot<V>>,
}

struct Slot<V> {
    head: u64,
    entry: Box<(Bytes, V)>,
}

/// The first eight bytes, padded with zeros. A lower head means lower bytes; equal heads mean nothing.
fn head_of(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_else(|| {
        let mut padded = [0; 8];
        padded[..bytes.len()].copy_from_slice(bytes);
        padded
    }))
}

impl<V> Default for SortedMap<V> {
    fn default() -> SortedMap<V> {
        SortedMap { prefix: Vec::new(), slots: Vec::new() }
    }
}

impl<V> SortedMap<V> {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// The place of a key, or the place where it would have to be inserted.
    pub fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(rest) = key.strip_prefix(&self.prefix[..]) else {
            return Err(if *key < *self.prefix { 0 } else { self.len() });
        };
        let head = head_of(rest);
        self.slots.binary_search_by(|slot| slot.head.cmp(&head).then_with(|| slot.entry.0[..].cmp(key)))
    }

    fn count_before(&self, key: &[u8]) -> usize {
        self.search(key).unwrap_or_else(|place| place)
    }

    pub fn entry(&self, place: usize) -> &(Bytes, V) {
        &self.slots[place].entry
    }

    pub fn value_mut(&mut self, place: usize) -> &mut V {
        &mut self.slots[place].entry.1
    }

    /// The entries from `start` up to `end`, which must not be before it.
    pub fn range(&self, start: &[u8], end: Option<&[u8]>) -> impl DoubleEndedIterator<Item = &(Bytes, V)> {
        let places = self.count_before(start)..end.map_or(self.len(), |end| self.count_before(end));
        self.slots[places].iter().map(|slot| &*slot.entry)
    }

    /// Inserts a key at the place that [`SortedMap::search`] has named.
    pub fn insert(&mut self, place: usize, key: Bytes, value: V) {
        let head = key.strip_prefix(&self.prefix[..]).map(head_of);
        self.slots.insert(place, Slot { head: head.unwrap_or_default(), entry: Box::new((key, value)) });
        if head.is_none() {
            self.update_prefix();
        }
    }

    pub fn remove(&mut self, place: usize) -> (Bytes, V) {
        *self.slots.remove(place).entry
    }

    /// Moves the entries from a key on into a new map.
    pub fn split_off(&mut self, key: &[u8]) -> SortedMap<V> {
        let mut rest = SortedMap { prefix: self.prefix.clone(), slots: self.slots.split_off(self.count_before(key)) };
        self.slots.shrink_to_fit();
        self.update_prefix();
        rest.update_prefix();
        rest
    }

    fn update_prefix(&mut self) {
        let (Some(first), Some(last)) = (self.slots.first(), self.slots.last()) else { return };
        let length = first.entry.0.iter().zip(&last.entry.0).take_while(|(one, other)| one == other).count();
        if self.prefix != first.entry.0[..length] {
            self.prefix = first.entry.0[..length].to_vec();
            for slot in &mut self.slots {
                slot.head = head_of(&slot.entry.0[length..]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_world::Random;

    use super::*;

    #[test]
    fn searches_agree_with_a_sorted_list_while_the_prefix_grows_and_shrinks() {
        let mut random = Random::new(1);
        let mut map = SortedMap::default();
        let mut model: Vec<Bytes> = Vec::new();
        for _ in 0..20_000 {
            // Mostly zeros, so that heads are often equal and look like padding.
            let key: Bytes = (0..random.below(24)).map(|_| u8::from(random.one_in(12))).collect();
            let found = map.search(&key);
            assert_eq!(found, model.binary_search(&key));
            match found {
                Ok(place) => assert_eq!(map.remove(place).0, model.remove(place)),
                Err(place) if random.one_in(8) => {
                    let rest = map.split_off(&key);
                    let model_rest = model.split_off(place);
                    if random.one_in(2) {
                        map = rest;
                        model = model_rest;
                    }
                }
                Err(place) => {
                    map.insert(place, key.clone(), ());
                    model.insert(place, key);
                }
            }
        }
    }
}
