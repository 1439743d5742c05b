//! A queue that mostly has one item. With thousands of groups, memory elsewhere is seldom in the processor's caches, so the
//! first item is kept in the queue itself.

use std::collections::VecDeque;

use crate::pack::{Pack, Packer, Unpacker};

/// First in, first out.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ShortQueue<T> {
    /// None only if there are no others.
    first: Option<T>,
    others: VecDeque<T>,
}

impl<T> Default for ShortQueue<T> {
    fn default() -> ShortQueue<T> {
        ShortQueue::EMPTY
    }
}

impl<T> ShortQueue<T> {
    pub(crate) const EMPTY: ShortQueue<T> = ShortQueue { first: None, others: VecDeque::new() };

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.len()
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.first.as_ref()
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.others.back().or(self.first.as_ref())
    }

    pub(crate) fn push_back(&mut self, item: T) {
        match self.first {
            None => self.first = Some(item),
            Some(_) => self.others.push_back(item),
        }
    }

    pub(crate) fn pop_front(&mut self) -> Option<T> {
        std::mem::replace(&mut self.first, self.others.pop_front())
    }

    pub(crate) fn clear(&mut self) {
        self.first = None;
        self.others.clear();
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.others.shrink_to_fit();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.first.iter().chain(&self.others)
    }

    pub(crate) fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut T> {
        self.first.iter_mut().chain(&mut self.others)
    }
}

impl<T: Pack> Pack for ShortQueue<T> {
    fn pack(&self, out: &mut Packer) {
        (self.len() as u64).pack(out);
        self.iter().for_each(|item| item.pack(out));
    }

    fn unpack(from: &mut Unpacker<'_>) -> ShortQueue<T> {
        let mut queue = ShortQueue::EMPTY;
        (0..u64::unpack(from)).for_each(|_| queue.push_back(T::unpack(from)));
        queue
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    #[test]
    fn it_behaves_like_a_plain_queue() {
        let (mut short, mut plain, mut random) = (ShortQueue::default(), VecDeque::new(), Random::new(1, 2));
        for item in 0..1_000_u32 {
            match random.below(20) {
                0 => {
                    short.clear();
                    plain.clear();
                }
                1..10 => assert_eq!(short.pop_front(), plain.pop_front()),
                _ => {
                    short.push_back(item);
                    plain.push_back(item);
                }
            }
            assert_eq!((short.len(), short.is_empty()), (plain.len(), plain.is_empty()));
            assert_eq!((short.front(), short.back()), (plain.front(), plain.back()));
            assert!(short.iter().eq(&plain) && short.iter_mut().rev().eq(plain.iter_mut().rev()));
        }
    }
}
