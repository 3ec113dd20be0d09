//! The views among the [definitions](crate::jetstream::definitions), and the rules for creating and changing them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bellwether::{Instance, Timestamp};

use super::View;
use super::config::{StreamStorage, ViewConfig, stream_name};
use crate::jetstream::definitions::{Definitions, view_key};
use crate::jetstream::error::ApiError;

impl Definitions {
    /// The view with a name: a view that a client has created, or an instance.
    pub(crate) fn view(&self, name: &str) -> Result<Arc<View>, ApiError> {
        if let Some(created) = self.views.get(&view_key(name)) {
            return Ok(created.clone());
        }
        let mut all = Instance::ALL.into_iter();
        let instance = all.find(|instance| stream_name(*instance) == name);
        instance
            .map(View::of_instance)
            .map(Arc::new)
            .ok_or(ApiError::STREAM_NOT_FOUND)
    }

    /// All views, sorted by name.
    pub(crate) fn views(&self) -> Vec<Arc<View>> {
        let instances = Instance::ALL.into_iter().map(View::of_instance).map(Arc::new);
        // A created view replaces the instance with its name.
        let all = instances.chain(self.views.values().cloned());
        let by_name: BTreeMap<String, Arc<View>> = all.map(|view| (view.name().to_owned(), view)).collect();
        by_name.into_values().collect()
    }

    /// The views that clients have created.
    pub(crate) fn created_views(&self) -> impl Iterator<Item = &Arc<View>> {
        self.views.values()
    }

    /// The created view that answers publishers on a subject. An instance does not answer, because programs send requests
    /// there.
    pub(crate) fn answering_view(&self, subject: &[u8]) -> Option<&Arc<View>> {
        let mut answering = self.created_views().filter(|view| !view.config.no_ack);
        answering.find(|view| view.matches(subject))
    }

    /// Creates a view, or changes the view with this name. Creating an equal view again changes nothing. Returns whether
    /// it is new.
    pub(crate) fn set_view(
        &mut self,
        config: ViewConfig,
        instance: Instance,
        is_update: bool,
        now: Timestamp,
    ) -> Result<bool, ApiError> {
        let known = self.check_view(&config, instance, is_update)?;
        let created = known.as_ref().and_then(|known| known.created);
        if let Some(known) = &known
            && created.is_some()
            && !is_update
            && known.config.storage >= config.storage
        {
            return Ok(false);
        }
        let key = view_key(&config.name);
        let view = View {
            config,
            instance,
            created: created.or(Some(now)),
        };
        self.create(&key, &view, now)?;
        Ok(created.is_none())
    }

    /// Checks that a view can be created or changed to `config`, and returns the present view of that name.
    pub(crate) fn check_view(
        &self,
        config: &ViewConfig,
        instance: Instance,
        is_update: bool,
    ) -> Result<Option<Arc<View>>, ApiError> {
        let known = self.view(&config.name).ok();
        match &known {
            None if is_update => return Err(ApiError::STREAM_NOT_FOUND),
            Some(created) if created.config.suits(config) && created.created.is_some() && !is_update => {
                return Ok(known);
            }
            Some(known) if known.config.suits(config) => {}
            Some(known) if !is_update || known.is_instance() || known.instance != instance => {
                return Err(ApiError::NAME_IN_USE);
            }
            _ => {}
        }
        let mut others = self.created_views().filter(|other| other.name() != config.name);
        match others.any(|other| other.overlaps(&config.subjects)) {
            true => Err(ApiError::SUBJECTS_OVERLAP),
            false => Ok(known),
        }
    }

    /// The instances that are to be on disk, because a view of them is.
    pub(crate) fn on_disk(&self) -> BTreeSet<Instance> {
        let views = self.created_views();
        let on_disk = views.filter(|view| view.config.storage != StreamStorage::Memory);
        on_disk.map(|view| view.instance).collect()
    }

    /// Deletes a created view, but not its consumers.
    pub(crate) fn delete_view(&mut self, name: &str, now: Timestamp) -> Result<(), ApiError> {
        if self.view(name)?.created.is_none() {
            return Err(ApiError::bad_request(
                "this stream is an instance, which cannot be deleted",
            ));
        }
        self.write(&view_key(name), None, now);
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use bellwether::NodeId;
    use bellwether_tests::json::AssertHas;
    use serde_json::{Value, json};

    use super::*;
    use crate::jetstream::stream::Stream;

    pub(crate) const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);

    pub(crate) fn definitions(node: &str) -> Definitions {
        Definitions::new(NodeId::new(node).unwrap())
    }

    fn set(definitions: &mut Definitions, request: Value, is_update: bool) -> Result<bool, ApiError> {
        let (config, instance) = ViewConfig::read(serde_json::from_value(request).unwrap())?;
        definitions.set_view(config, instance, is_update, NOW)
    }

    pub(crate) fn create(definitions: &mut Definitions, name: &str, subjects: &[&str]) -> Result<bool, ApiError> {
        set(definitions, json!({"name": name, "subjects": subjects}), false)
    }

    #[test]
    fn instances_are_streams_that_answer_publishers_once_they_were_created() {
        let mut definitions = definitions("a");
        assert_eq!(definitions.views().len(), Instance::COUNT);
        assert!(definitions.view("ALERTS").unwrap().matches(b"alerts.a"));
        assert_eq!(definitions.answering_view(b"events.a"), None);
        assert_eq!(create(&mut definitions, "EVENTS", &["events.>"]), Ok(true));
        assert_eq!(create(&mut definitions, "EVENTS", &["events.>"]), Ok(false));
        assert_eq!(definitions.answering_view(b"events.a").unwrap().name(), "EVENTS");
        let in_use = create(&mut definitions, "ALERTS", &["orders.>"]);
        assert_eq!(in_use, Err(ApiError::NAME_IN_USE));
        assert_eq!(create(&mut definitions, "ORDERS", &["orders.>"]), Ok(true));
        let overlapping = create(&mut definitions, "OTHERS", &["orders.new"]);
        assert_eq!(overlapping, Err(ApiError::SUBJECTS_OVERLAP));
        for (stream, group) in [("EVENTS", "billing"), ("ORDERS", "ORDERS-billing")] {
            let stream = Stream::View(definitions.view(stream).unwrap());
            assert_eq!(stream.group("billing").unwrap().as_str(), group);
        }
        assert!(definitions.delete_view("ALERTS", NOW).is_err());
        definitions.delete_view("ORDERS", NOW).unwrap();
        assert_eq!(definitions.view("ORDERS"), Err(ApiError::STREAM_NOT_FOUND));
    }

    #[test]
    fn a_stream_stays_on_disk_once_a_client_wants_that() {
        let mut definitions = definitions("a");
        let streams: [(&str, &[Instance]); 3] = [
            ("memory", &[]),
            ("file", &[Instance::Events]),
            ("memory", &[Instance::Events]),
        ];
        for (index, (storage, on_disk)) in streams.into_iter().enumerate() {
            let request = json!({"name": "ORDERS", "subjects": ["orders.>"], "storage": storage});
            assert_eq!(set(&mut definitions, request, false), Ok(index == 0));
            assert!(definitions.on_disk().iter().eq(on_disk), "{storage}");
        }
    }

    #[test]
    fn an_update_changes_every_field_but_not_the_instance() {
        let mut definitions = definitions("a");
        create(&mut definitions, "ORDERS", &["orders.>"]).unwrap();
        let update = |definitions: &mut Definitions, request| set(definitions, request, true);
        for request in [
            json!({"name": "ORDERS", "subjects": ["orders.>"], "description": "all"}),
            json!({"name": "ORDERS", "subjects": ["orders.>", "returns"], "description": "all"}),
        ] {
            assert_eq!(update(&mut definitions, request.clone()), Ok(false));
            json!(definitions.view("ORDERS").unwrap().config).assert_has(request);
        }
        let elsewhere = json!({"name": "ORDERS", "subjects": ["alerts.a"]});
        assert_eq!(update(&mut definitions, elsewhere), Err(ApiError::NAME_IN_USE));
        let unknown = json!({"name": "OTHERS"});
        assert_eq!(update(&mut definitions, unknown), Err(ApiError::STREAM_NOT_FOUND));
    }
}
