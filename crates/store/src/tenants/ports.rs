//! The ports of tenants. A tenant has a *position*, which each member maps to a port of its own `--tenant-ports`.

use std::ops::RangeInclusive;
use std::time::Duration;

use kontiki_code_size::ColdSort;

use super::admin::{Change, Port};
use super::error::TenantError;
use super::host::Host;
use super::plan::Plan;
use crate::catalog::{Catalog, Key, PortLayout, Record, State};

/// The layout of a member that starts with `range`. No port may come to lead to another tenant. Apart from that, members with the
/// same range must map it in the same way, because clients may reach them through one load balancer.
fn layout_for(catalog: &Catalog, member: u64, range: &RangeInclusive<u16>) -> PortLayout {
    let fresh = PortLayout::starting_at_first(range);
    let own = catalog.last_port_layout(member).filter(|own| own.overlap(range) > 0);
    let has_clients = own.is_some() && !catalog.ports.is_empty();
    if !has_clients && let Some(twin) = twin_layout(catalog, range) {
        return twin;
    }
    // Members on one host must divide a range that they were all given, and then still need the same positions.
    let is_narrowed = own.is_some_and(|own| own.overlap(range) == range.len());
    if !has_clients && is_narrowed {
        return fresh;
    }
    // A new member may have the address of one that it replaces.
    let like_another = || {
        let others = catalog.port_ranges.keys().chain(catalog.port_layouts.keys());
        let others = others.filter_map(|other| catalog.last_port_layout(*other));
        others.filter(|other| other.overlap(range) > 0).max_by_key(|other| other.overlap(range))
    };
    match catalog.last_port_layout(member).or_else(like_another) {
        Some(former) if former.overlap(range) > 0 => PortLayout { origin: former.origin, ..fresh },
        // None of the former ports is open any more, so the tenants move with the range.
        Some(former) => {
            PortLayout { origin: former.origin.wrapping_sub(former.first).wrapping_add(fresh.first), ..fresh }
        }
        None => fresh,
    }
}

/// The layout of a member that has this range.
fn twin_layout(catalog: &Catalog, range: &RangeInclusive<u16>) -> Option<PortLayout> {
    let (twin, _) = catalog.port_ranges.iter().find(|(_, other)| *other == range)?;
    catalog.port_layout(*twin)
}

impl Host {
    /// Announces this member's range of ports.
    ///
    /// # Errors
    /// If the directory has no quorum.
    pub async fn announce_ports(&self, ports: Option<RangeInclusive<u16>>) -> Result<(), TenantError> {
        let own = self.site.identity.member_id;
        self.transact_unfenced(|catalog, plan| {
            if catalog.port_ranges.get(&own) == ports.as_ref() {
                return;
            }
            let layout = match &ports {
                Some(range) => {
                    plan.put(&Key::Ports(own), &(range.start(), range.end()));
                    let layout = layout_for(catalog, own, range);
                    if twin_layout(catalog, range).is_some_and(|twin| twin != layout) {
                        tracing::warn!(
                            "another member has the same --tenant-ports but maps the ports to different tenants, \
                             because the two members used different port ranges in the past. Do not put both members \
                             behind one load balancer; compare `kontiki tenant list` on each member"
                        );
                    }
                    Some(layout)
                }
                None => {
                    plan.delete(&Key::Ports(own));
                    catalog.last_port_layout(own)
                }
            };
            layout.into_iter().for_each(|layout| plan.put(&Key::PortLayout(own), &layout));
        })
        .await
    }

    /// The port in this position at this member.
    #[must_use]
    pub fn port_number(&self, position: u16) -> Option<u16> {
        self.port_number_at(self.site.identity.member_id, position)
    }

    /// The port in this position at any member.
    #[must_use]
    pub fn port_number_at(&self, member: u64, position: u16) -> Option<u16> {
        self.catalog().port_layout(member)?.port(position)
    }

    /// The range of ports that a member has announced.
    #[must_use]
    pub fn port_range(&self, member: u64) -> Option<RangeInclusive<u16>> {
        self.catalog().port_ranges.get(&member).cloned()
    }

    /// Right after the directory is created, the members have not announced their ports yet.
    pub(super) async fn await_ports(&self, change: &Change) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        change.port.filter(|wanted| *wanted != Port::Any(false))?;
        let turn = self.port_turn.lock().await;
        let timeout: Duration = 2 * self.site.template.election_timeout;
        self.until_catalog(timeout, |catalog| self.common_positions(catalog).is_ok()).await;
        Some(turn)
    }

    /// Plans to give a tenant the port that it should have.
    pub(super) fn change_port(
        &self,
        record: &mut Record,
        wanted: Port,
        catalog: &Catalog,
        plan: &mut Plan,
    ) -> Result<(), TenantError> {
        let position = match wanted {
            Port::Any(false) => None,
            Port::Any(true) => Some(record.port.map_or_else(|| self.free_position(catalog), Ok)?),
            Port::Number(number) => Some(self.position_of(number, catalog)?),
        };
        if position == record.port {
            return Ok(());
        }
        record.port.into_iter().for_each(|former| plan.delete(&Key::Port(former)));
        record.port = position;
        let Some(position) = position else { return Ok(()) };
        match catalog.ports.get(&position).and_then(|id| catalog.records.get(id)) {
            None => plan.expect(&Key::Port(position), 0),
            Some((holder, _)) if holder.state == State::Serving => {
                return Err(TenantError::Invalid(format!(
                    "this port is assigned to tenant {:?}: delete that tenant, or release its port with --port false",
                    holder.name
                )));
            }
            Some((deleted, revision)) => plan.write(&Record { port: None, ..Record::clone(deleted) }, *revision),
        }
        plan.put(&Key::Port(position), &record.id);
        if catalog.last_port.is_none_or(|last| last < position) || wanted == Port::Any(true) {
            plan.put(&Key::LastPort, &position);
        }
        Ok(())
    }

    /// The positions that every voter has, in ascending order.
    fn common_positions(&self, catalog: &Catalog) -> Result<Vec<u16>, TenantError> {
        let voters = self.roster.borrow().configuration.voters.clone();
        let layouts: Option<Vec<PortLayout>> = voters.iter().map(|id| catalog.port_layout(id.0)).collect();
        let layouts = layouts.unwrap_or_default();
        let is_common = |position: &u16| layouts.iter().all(|layout| layout.port(*position).is_some());
        let mut positions: Vec<u16> =
            layouts.iter().take(1).flat_map(PortLayout::positions).filter(is_common).collect();
        positions.cold_sort();
        if positions.is_empty() {
            let advice = "start every member with --tenant-ports FIRST-LAST";
            return Err(TenantError::Invalid(format!(
                "a tenant can have its own port only if every member has a port range: {advice}"
            )));
        }
        Ok(positions)
    }

    fn position_of(&self, number: u16, catalog: &Catalog) -> Result<u16, TenantError> {
        let common = self.common_positions(catalog)?;
        let members = std::iter::once(&self.site.identity.member_id).chain(catalog.port_ranges.keys());
        let position = members.filter_map(|member| catalog.port_layout(*member)?.position(number)).next();
        let position = position.filter(|position| common.binary_search(position).is_ok());
        position
            .ok_or_else(|| TenantError::Invalid(format!("port {number} is outside the members' --tenant-ports range")))
    }

    /// Ports are assigned in turn, so that a forgotten client of a former tenant does not soon reach a new one.
    fn free_position(&self, catalog: &Catalog) -> Result<u16, TenantError> {
        let common = self.common_positions(catalog)?;
        let (used_before, next) =
            common.split_at(common.partition_point(|position| Some(*position) <= catalog.last_port));
        let free = next.iter().chain(used_before).find(|position| !catalog.ports.contains_key(position));
        let count = common.len();
        let full = || format!("all {count} ports in --tenant-ports are taken (deleted tenants keep their ports)");
        free.copied().ok_or_else(|| TenantError::Invalid(full()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As a released version leaves it: member 1 has announced a range, and a tenant has the second port.
    fn catalog() -> Catalog {
        let mut catalog = Catalog::default();
        catalog.port_ranges.insert(1, 24_000..=24_009);
        catalog.ports.insert(1, 7);
        catalog
    }

    #[test]
    fn ports_stay_when_the_range_is_widened_or_narrowed() {
        for range in [23_990..=24_009, 24_000..=24_999, 24_001..=24_005, 23_000..=24_001] {
            assert_eq!(layout_for(&catalog(), 1, &range).port(1), Some(24_001), "{range:?}");
        }
        assert_eq!(layout_for(&catalog(), 1, &(24_002..=24_009)).port(1), None);
    }

    #[test]
    fn the_ports_below_the_first_range_can_be_used() {
        let layout = layout_for(&catalog(), 1, &(23_990..=24_009));
        let ports: Vec<u16> = layout.positions().filter_map(|position| layout.port(position)).collect();
        assert_eq!(ports, Vec::from_iter(23_990..=24_009));
    }

    #[test]
    fn a_new_member_maps_ports_like_the_one_that_it_replaces() {
        assert_eq!(layout_for(&catalog(), 2, &(23_990..=24_009)).port(1), Some(24_001));
        assert_eq!(layout_for(&catalog(), 2, &(25_000..=25_009)).port(1), Some(25_001));
    }

    #[test]
    fn tenants_move_with_a_range_that_shares_no_port_with_the_former() {
        assert_eq!(layout_for(&catalog(), 1, &(30_000..=30_009)).port(1), Some(30_001));
    }

    #[test]
    fn members_with_the_same_range_agree_in_whichever_order_they_got_it() {
        let wider = 23_999..=24_009;
        let mut catalog = Catalog::default();
        catalog.port_ranges.extend([(1, 24_000..=24_009), (2, 24_000..=24_009)]);
        let first = layout_for(&catalog, 1, &wider);
        catalog.port_ranges.insert(1, wider.clone());
        catalog.port_layouts.insert(1, first);
        catalog.ports.insert(0, 7);
        assert_eq!(first.port(0), Some(24_000));
        assert_eq!(layout_for(&catalog, 2, &wider), first);
    }

    #[test]
    fn a_member_keeps_its_ports_although_another_one_maps_its_new_range_differently() {
        let mut catalog = catalog();
        catalog.port_ranges.insert(2, 23_999..=24_009);
        assert_eq!(layout_for(&catalog, 1, &(23_999..=24_009)).port(1), Some(24_001));
    }

    #[test]
    fn members_can_divide_a_range_before_any_tenant_has_a_port() {
        let mut catalog = Catalog::default();
        catalog.port_ranges.extend([(1, 24_000..=24_019), (2, 24_000..=24_019)]);
        assert_eq!(layout_for(&catalog, 2, &(24_010..=24_019)).port(0), Some(24_010));
    }

    #[test]
    fn a_start_without_a_range_does_not_forget_the_layout() {
        let mut catalog = catalog();
        catalog.port_layouts.insert(1, PortLayout::starting_at_first(&(24_000..=24_009)));
        catalog.port_ranges.clear();
        assert_eq!(catalog.port_layout(1), None);
        assert_eq!(layout_for(&catalog, 1, &(23_990..=24_009)).port(1), Some(24_001));
    }
}
