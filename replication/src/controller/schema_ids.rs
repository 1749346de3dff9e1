//! The highest id that the schema registry has issued. Other topics carry these ids for ever, so the metadata
//! remembers it in case `_schemas` loses its last records.

use super::notes::Note;
use super::{Controller, Decision};
use crate::image::Image;

/// The highest schema id that the metadata knows, or 0.
#[must_use]
pub fn highest_schema_id(image: &Image) -> i32 {
    Note::HighestSchemaId.value(image).and_then(|it| it.parse().ok()).unwrap_or(0)
}

impl Controller {
    /// Notes that the registry has issued this id. The note never falls, because reports arrive in any order.
    pub fn note_schema_id(&mut self, id: i32) -> Decision<()> {
        match id > highest_schema_id(&self.image) {
            true => self.write_note(Note::HighestSchemaId, Some(&id.to_string())),
            false => Decision::unchanged(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::tests::World;

    #[test]
    fn the_highest_schema_id_never_falls() {
        let mut world = World::new(1);
        let records = [7, 7, 3, 9].map(|id| world.controller.note_schema_id(id).records.len());
        assert_eq!((records, highest_schema_id(world.controller.image())), ([1, 0, 0, 1], 9));
    }
}
