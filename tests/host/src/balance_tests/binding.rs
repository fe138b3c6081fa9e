// SPDX-License-Identifier: GPL-2.0-only

//! The CPUs of a guest with threads.

use crate::balance::binding::{NO_CPU, rebind};

const ALL: [u32; 4] = [0, 1, 2, 3];

#[test]
fn each_number_gets_its_least_loaded_cpu() {
    let mut binding = [NO_CPU; 2];
    assert!(rebind(&mut binding, &ALL, &mut [100, 0, 0, 100], 0));
    assert_eq!(binding, [2, 1]);
}

#[test]
fn only_one_of_two_guests_leaves_a_shared_cpu() {
    let (mut first, mut second, mut loads) = ([0], [0], [400, 0, 300, 300]);
    assert!(rebind(&mut first, &ALL, &mut loads, 200));
    assert!(!rebind(&mut second, &ALL, &mut loads, 200));
    assert_eq!((first, second), ([1], [0]));
}

#[test]
fn a_guest_does_not_flee_from_its_own_load() {
    assert!(!rebind(&mut [0], &ALL, &mut [430, 0, 0, 0], 400));
}

#[test]
fn a_binding_follows_the_cpuset() {
    let mut binding = [0, 1];
    assert!(rebind(&mut binding, &[3], &mut [0; 4], 100));
    assert_eq!(binding, [NO_CPU, 3]);
    assert!(!rebind(&mut binding, &[3], &mut [0; 4], 100));
}
