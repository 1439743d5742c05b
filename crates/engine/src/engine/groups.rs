//! The table of all groups of a process. There can be 100,000 of them, so finding one must not take long, and a turn
//! must not look at those in which nothing happens.

use std::collections::HashMap;

use foldhash::fast::FixedState;
use kontiki_raft::GroupId;

use crate::sleep::Rest;

/// Where a group is in the table. It stays there until it is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place(u32);

/// A group and what the engine notes about it.
#[derive(Debug)]
pub(crate) struct Slot<T> {
    pub id: GroupId,
    /// Boxed, so that adding a group does not move the others.
    pub group: Box<T>,
    /// True if the group is in the list of those that this turn has to serve.
    pub touched: bool,
    pub rest: Rest,
}

/// All groups with a core.
#[derive(Debug)]
pub(crate) struct Groups<T> {
    places: HashMap<GroupId, Place, FixedState>,
    slots: Vec<Option<Slot<T>>>,
    free: Vec<Place>,
}

impl<T> Default for Groups<T> {
    fn default() -> Groups<T> {
        Groups { places: HashMap::default(), slots: Vec::new(), free: Vec::new() }
    }
}

impl<T> Groups<T> {
    pub fn len(&self) -> usize {
        self.places.len()
    }

    pub fn contains(&self, id: GroupId) -> bool {
        self.places.contains_key(&id)
    }

    pub fn place(&self, id: GroupId) -> Option<Place> {
        self.places.get(&id).copied()
    }

    pub fn at(&mut self, place: Place) -> Option<&mut Slot<T>> {
        self.slots.get_mut(place.0 as usize)?.as_mut()
    }

    pub fn get(&self, id: GroupId) -> Option<&T> {
        let slot = self.slots.get(self.place(id)?.0 as usize)?.as_ref()?;
        Some(&slot.group)
    }

    pub fn sleeps(&self, id: GroupId) -> bool {
        self.place(id).and_then(|place| self.slots[place.0 as usize].as_ref()).is_some_and(|slot| !slot.rest.awake)
    }

    pub fn get_mut(&mut self, id: GroupId) -> Option<&mut T> {
        let place = self.place(id)?;
        self.at(place).map(|slot| &mut *slot.group)
    }

    /// Adds a group that is not in the table.
    pub fn insert(&mut self, id: GroupId, group: T) -> Place {
        let slot = Slot { id, group: Box::new(group), touched: false, rest: Rest::default() };
        let place = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            Place(u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 groups"))
        });
        self.slots[place.0 as usize] = Some(slot);
        self.places.insert(id, place);
        place
    }

    pub fn remove(&mut self, id: GroupId) -> Option<Slot<T>> {
        let place = self.places.remove(&id)?;
        self.free.push(place);
        self.slots[place.0 as usize].take()
    }

    /// All places that have ever been used. Some of them can be empty.
    pub fn all_places(&self) -> impl Iterator<Item = Place> + use<T> {
        (0..self.slots.len()).map(|place| Place(place as u32))
    }

    /// All groups, from the one after this group on.
    pub fn after(&mut self, id: Option<GroupId>) -> impl Iterator<Item = &mut Slot<T>> {
        let first = id.and_then(|id| self.place(id)).map_or(0, |place| place.0 as usize + 1);
        self.slots.iter_mut().skip(first).flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_stays_at_its_place_while_others_come_and_go() {
        let mut groups = Groups::default();
        let places: Vec<Place> = (1..=4).map(|id| groups.insert(GroupId(id), id * 10)).collect();
        assert_eq!(groups.remove(GroupId(2)).map(|slot| *slot.group), Some(20));
        assert!(groups.remove(GroupId(2)).is_none() && groups.at(places[1]).is_none());
        assert_eq!((groups.len(), groups.get(GroupId(3))), (3, Some(&30)));
        assert_eq!(groups.at(places[3]).map(|slot| slot.id), Some(GroupId(4)));
        assert_eq!(groups.insert(GroupId(9), 90), places[1], "the free place is used again");
        let behind = |groups: &mut Groups<u64>, id| groups.after(id).map(|slot| slot.id.0).collect::<Vec<_>>();
        assert_eq!(behind(&mut groups, None), [1, 9, 3, 4]);
        assert_eq!(behind(&mut groups, Some(GroupId(9))), [3, 4]);
        assert_eq!(behind(&mut groups, Some(GroupId(2))), [1, 9, 3, 4], "it was removed, so the search begins again");
    }
}
