//! Replaces the settings of an instance, or the keyring, while a node runs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bellwether_message::{Instance, KeyRing, Sealer};

use super::budget::on_added;
use super::exchange::Pushed;
use super::{Broker, Exchange};
use crate::settings::InstanceSettings;

impl Broker {
    /// The present settings of an instance.
    pub fn settings(&self, instance: Instance) -> InstanceSettings {
        self.exchange(instance).lock().settings
    }

    /// Maximum payload size in bytes that an instance accepts at present. Cheaper than its [settings](Self::settings).
    pub fn max_payload_bytes(&self, instance: Instance) -> usize {
        self.exchange(instance).max_payload_bytes.load(Ordering::Relaxed)
    }

    /// Applies new settings to an instance, from the next message on. Messages that no longer fit are dropped at once,
    /// the oldest first: peers and subscriptions that had not read them get gaps, and with
    /// [`Overflow::Disconnect`](crate::Overflow) such a subscription ends.
    pub fn change_settings(&self, instance: Instance, settings: InstanceSettings) {
        let (exchange, now) = (self.exchange(instance), self.now());
        let mut pushed = Pushed::default();
        {
            let mut locked = exchange.lock();
            let state = &mut *locked;
            exchange
                .max_payload_bytes
                .store(settings.max_payload_bytes, Ordering::Relaxed);
            state.settings = settings;
            self.spools().change(|table| table.set_settings(instance, &settings));
            state.backlog.expire(now, &settings);
            state.backlog.enforce_bounds(&settings);
            let groups: Vec<_> = state.all_groups().cloned().collect();
            for group in groups {
                let mut inner = group.lock();
                pushed.lost += inner.ring.apply(&settings, &mut pushed.wake);
                on_added(&mut state.filling, &group, &mut inner);
            }
        }
        exchange.finish(pushed);
    }

    /// The present sealer of this node's feed of an instance.
    pub fn sealer(&self, instance: Instance) -> Arc<Sealer> {
        self.exchange(instance).sealer.load_full()
    }

    /// Signs with the first key of another keyring from now on. Messages already in the backlog keep their signature
    /// and are [re-signed](Sealer::re_sign) when they are read from there. Has no effect on a broker that was created
    /// without a keyring.
    pub fn replace_keyring(&self, keyring: &KeyRing) {
        let exchanges = &self.inner.exchanges;
        exchanges.iter().for_each(|exchange| exchange.replace_keyring(keyring));
    }
}

impl Exchange {
    /// Replaces the sealer. A message that is being published may still be signed with the previous key. Wakes the
    /// links, so that they announce the new key even if nothing is published.
    fn replace_keyring(&self, keyring: &KeyRing) {
        let sealer = self.sealer.load();
        if sealer.key() == keyring.ids().next() {
            return;
        }
        let sealer = Arc::new(sealer.with_keyring(keyring));
        let raised = {
            let mut state = self.lock();
            self.sealer.store(sealer.clone());
            state.sealer = sealer;
            state.raise_signals()
        };
        raised.iter().for_each(|signal| signal.notify());
    }
}
