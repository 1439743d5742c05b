use std::time::Duration;

use crate::{Condvar, Mutex, RwLock};

/// A derived constructor counts as one expression, so only their types put these locks into different classes.
#[derive(Default)]
struct Pair<T> {
    first: Mutex<T>,
    second: Mutex<Vec<T>>,
}

fn nest<A, B>(outer: &Mutex<A>, inner: &Mutex<B>) {
    let _outer = outer.lock();
    let _inner = inner.lock();
}

#[test]
#[should_panic(expected = "lock order violation")]
fn opposite_orders_are_found_on_different_instances_and_threads() {
    let (one, other) = (Pair::<u8>::default(), Pair::<u8>::default());
    std::thread::spawn(move || nest(&one.first, &one.second)).join().unwrap();
    nest(&other.second, &other.first);
}

#[test]
#[should_panic(expected = "lock order violation")]
fn a_cycle_of_three_locks_is_found() {
    let (a, b, c) = (Mutex::new(()), Mutex::new(()), Mutex::new(()));
    nest(&a, &b);
    nest(&b, &c);
    nest(&c, &a);
}

#[test]
fn locks_of_one_class_are_ordered_individually() {
    let [a, b, c] = [(); 3].map(Mutex::new);
    nest(&a, &b);
    nest(&c, &a);
    assert!(std::panic::catch_unwind(|| nest(&b, &a)).is_err());
}

#[test]
#[should_panic(expected = "lock re-entry")]
fn locking_a_mutex_twice_panics_instead_of_hanging() {
    let mutex = Mutex::new(());
    nest(&mutex, &mutex);
}

#[test]
#[should_panic(expected = "lock re-entry")]
fn a_second_read_lock_is_re_entry() {
    let lock = RwLock::new(());
    let _guards = (lock.read(), lock.read());
}

#[test]
#[should_panic(expected = "lock order violation")]
fn waiting_on_the_outer_lock_reverses_the_order() {
    let pair = Pair::<u16>::default();
    let (outer, _inner) = (pair.first.lock(), pair.second.lock());
    drop(Condvar::new().wait_timeout(outer, Duration::ZERO));
}

#[test]
fn trying_a_lock_is_allowed_in_any_order() {
    let pair = Pair::<u32>::default();
    nest(&pair.first, &pair.second);
    let _second = pair.second.lock();
    assert!(pair.first.try_lock().is_some());
    assert!(pair.second.try_lock().is_none());
}

#[test]
fn a_lock_works_after_its_holder_has_panicked() {
    let mutex = Mutex::new(0);
    let panicked = std::panic::catch_unwind(|| {
        let mut value = mutex.lock();
        *value = 1;
        panic!("while holding the lock");
    });
    assert!(panicked.is_err());
    assert_eq!(*mutex.lock(), 1);
}
