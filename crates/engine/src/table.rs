//! A table with a value for each group. There can be 100,000 of them, so finding one must not take long, and lists of
//! groups hold places in the table, which need no search at all.

use std::collections::HashMap;

use kontiki_raft::GroupId;
use kontiki_world::NumberHashing;

/// Where a group is in the table. After the group was removed, this finds nothing, even if another one is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupSlot {
    row: u32,
    generation: u32,
}

impl GroupSlot {
    /// A small number that no other group in the table has.
    pub fn row(self) -> usize {
        self.row as usize
    }
}

#[derive(Debug)]
struct Row<T> {
    /// Number of groups that were removed from this row.
    generation: u32,
    value: Option<T>,
}

/// A value for each group.
#[derive(Debug)]
pub(crate) struct Table<T> {
    places: HashMap<GroupId, GroupSlot, NumberHashing>,
    rows: Vec<Row<T>>,
    free: Vec<u32>,
}

impl<T> Default for Table<T> {
    fn default() -> Table<T> {
        Table { places: HashMap::default(), rows: Vec::new(), free: Vec::new() }
    }
}

impl<T> Table<T> {
    pub fn len(&self) -> usize {
        self.places.len()
    }

    pub fn place(&self, id: GroupId) -> Option<GroupSlot> {
        self.places.get(&id).copied()
    }

    pub fn get(&self, place: GroupSlot) -> Option<&T> {
        let row = &self.rows[place.row as usize];
        row.value.as_ref().filter(|_| row.generation == place.generation)
    }

    pub fn get_mut(&mut self, place: GroupSlot) -> Option<&mut T> {
        let row = &mut self.rows[place.row as usize];
        row.value.as_mut().filter(|_| row.generation == place.generation)
    }

    /// Replaces the value of a group with one that is made from it.
    pub fn convert(&mut self, place: GroupSlot, convert: impl FnOnce(T) -> T) {
        let row = &mut self.rows[place.row as usize];
        if row.generation == place.generation {
            row.value = row.value.take().map(convert);
        }
    }

    /// Takes a value out until [`Table::put_back`]. The group keeps its place.
    pub fn lend(&mut self, place: GroupSlot) -> Option<T> {
        let row = &mut self.rows[place.row as usize];
        row.value.take_if(|_| row.generation == place.generation)
    }

    pub fn put_back(&mut self, place: GroupSlot, value: T) {
        let row = &mut self.rows[place.row as usize];
        assert!(row.generation == place.generation && row.value.is_none(), "a lent group keeps its place");
        row.value = Some(value);
    }

    /// Adds a group that is not in the table.
    pub fn insert(&mut self, id: GroupId, value: T) -> GroupSlot {
        let row = self.free.pop().unwrap_or_else(|| {
            self.rows.push(Row { generation: 0, value: None });
            u32::try_from(self.rows.len() - 1).expect("fewer than 2^32 groups")
        });
        self.rows[row as usize].value = Some(value);
        let place = GroupSlot { row, generation: self.rows[row as usize].generation };
        self.places.insert(id, place);
        place
    }

    pub fn remove(&mut self, id: GroupId) -> Option<T> {
        let place = self.places.remove(&id)?;
        self.free.push(place.row);
        let row = &mut self.rows[place.row as usize];
        row.generation = row.generation.wrapping_add(1);
        row.value.take()
    }

    /// The places of all groups for which `wanted` is true.
    pub fn find(&self, wanted: impl Fn(&T) -> bool) -> Vec<GroupSlot> {
        let found = (0..).zip(&self.rows).filter(|(_, row)| row.value.as_ref().is_some_and(&wanted));
        found.map(|(row, Row { generation, .. })| GroupSlot { row, generation: *generation }).collect()
    }

    /// All groups, beginning with the one after this group.
    pub fn around(&mut self, after: Option<GroupId>) -> impl Iterator<Item = &mut T> {
        let first = after.and_then(|id| self.place(id)).map_or(0, |place| place.row as usize + 1);
        let (earlier, later) = self.rows.split_at_mut(first);
        later.iter_mut().chain(earlier).filter_map(|row| row.value.as_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_stays_at_its_place_while_others_come_and_go() {
        let mut table = Table::default();
        let places: Vec<GroupSlot> = (1..=4).map(|id| table.insert(GroupId(id), id)).collect();
        assert_eq!((table.remove(GroupId(2)), table.remove(GroupId(2))), (Some(2), None));
        assert_eq!((table.len(), table.get(places[3])), (3, Some(&4)));
        let ninth = table.insert(GroupId(9), 3);
        table.convert(ninth, |value| value * 3);
        table.convert(places[1], |_| 0);
        assert!(table.get(places[1]).is_none() && table.get_mut(places[1]).is_none(), "an old place finds nothing");
        assert_eq!(table.find(|value| *value > 3), [ninth, places[3]]);
        let mut around = |id| table.around(id).map(|value| *value).collect::<Vec<_>>();
        assert_eq!(around(None), [1, 9, 3, 4], "the free row is used again");
        assert_eq!(around(Some(GroupId(9))), [3, 4, 1, 9]);
        assert_eq!(around(Some(GroupId(2))), [1, 9, 3, 4], "it was removed, so the search begins again");
    }
}
