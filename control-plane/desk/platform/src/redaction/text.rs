//! Masks written text. What is masked is lost, so a trigger alone masks nothing.

use super::context::Context;
use super::{card_details, cards, secrets};
use crate::packs::Packs;
use crate::packs::masking::Role;

pub fn mask_cards(text: &str) -> String {
    let context = Context::without_words(text);
    context.mask(card_details::add(&context, cards::find(&context)))
}

/// Is stricter, because fields and file names are often identifiers.
pub fn mask_cards_in_field(text: &str) -> String {
    let context = Context::without_words(text);
    context.mask(card_details::add(&context, cards::find_in_field(&context)))
}

pub fn mask(text: &str, packs: &Packs) -> String {
    let context = Context::new(text, packs);
    let triggers = Vec::from_iter(context.terms.iter().filter(|term| term.role.is_trigger()));
    let mut cards = cards::find(&context);
    if !triggers.is_empty() {
        let mistyped = cards::find_mistyped(&context).into_iter();
        cards.extend(mistyped.filter(|number| cards::is_near_trigger(&context, number)));
    }
    let mut places = card_details::add(&context, cards);
    places.extend(triggers.into_iter().filter_map(|trigger| secrets::find(&context, trigger)));
    let names = context.terms.iter().filter(|term| term.role == Role::Identity);
    places.extend(names.filter_map(|name| secrets::find_identity_number(&context, name)));
    if packs.masks_ibans {
        places.extend(
            context.ibans.iter().filter(|it| context.address_around(it).is_none()).cloned(),
        );
    }
    context.mask(places)
}
