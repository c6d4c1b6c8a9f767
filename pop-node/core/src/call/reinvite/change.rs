//! Which changes in a peer's description are passed on to the other party (RFC 3264 §8.3).

use pop_media::codec::Codec;

use super::*;

/// Returns whether a new offer cannot be answered without the other party.
pub(super) fn needs_far(old: &RemoteMedia, new: &RemoteMedia) -> bool {
    old.direction != new.direction || !old.has_codecs_of(new)
}

/// Returns whether the other party should send differently from now on, with the codec in use. Addresses and
/// payload types end at this leg.
pub(super) fn concerns_far(old: &RemoteMedia, new: &RemoteMedia, half: &Half) -> bool {
    let session = &half.leg.media;
    // A format that the other party lacks is no loss.
    let differs = |had: bool, has: bool, far_has: bool| had != has && (has || far_has);
    let takes_keys =
        |remote: &RemoteMedia| session.treatment.takes_keys(!remote.telephone_events.is_empty());
    let ptime_ms = |remote: &RemoteMedia| remote.ptime_ms.unwrap_or(media::PTIME_MS);
    let formats = session.agreed.and_then(|it| old.format(it.codec).zip(new.format(it.codec)));
    let has_other_parameters = formats.is_some_and(|(old, new)| match old.codec {
        Codec::Opus => {
            media::opus_to_proto(old.fmtp.as_deref()) != media::opus_to_proto(new.fmtp.as_deref())
        }
        codec => codec.is_relayed() && old.fmtp != new.fmtp,
    });
    old.direction != new.direction
        || differs(
            takes_keys(old),
            takes_keys(new),
            half.far.is_some_and(|far| far.telephone_event),
        )
        || differs(
            old.comfort_noise.is_some(),
            new.comfort_noise.is_some(),
            half.far.is_some_and(|far| far.comfort_noise),
        )
        || ptime_ms(old) != ptime_ms(new)
        || has_other_parameters
}

impl Session {
    /// Tells the other half what our peer has changed without asking it, in an answer or an early dialog.
    pub(super) fn send_change(&mut self, old: Option<&RemoteMedia>, turn: &mut Turn<'_>) {
        let Some(new) = &turn.half.leg.media.remote else { return };
        // An answer during the other party's hold has the direction of that hold, which must not pass for our
        // peer's wish. The offer that ends the hold agrees on the formats anew.
        if self.wish == Direction::SendRecv
            && old.is_some_and(|old| concerns_far(old, new, turn.half))
        {
            self.send_description(turn);
        } else {
            self.send_direction_change(old.map(|old| old.direction), turn);
        }
    }

    /// Tells the other half of a direction that it did not ask for.
    pub(super) fn send_direction_change(&mut self, before: Option<Direction>, turn: &mut Turn<'_>) {
        let remote = turn.half.leg.media.remote.as_ref();
        if remote.is_some_and(|remote| remote.direction != before.unwrap_or(Direction::SendRecv)) {
            self.send_description(turn);
        }
    }

    pub(super) fn send_description(&mut self, turn: &mut Turn<'_>) {
        if let Some(remote) = &turn.half.leg.media.remote {
            let media = turn.half.leg.media.to_far(remote, turn.half.receive);
            self.send_update(media, AfterAnswer::Settle, turn);
        }
    }

    /// Offers telephone events to a peer whose own were declined before the other party took them, as when
    /// early media came from a server without them.
    pub(super) fn offer_declined_events(&mut self, turn: &mut Turn<'_>) {
        let session = &turn.half.leg.media;
        if matches!(self.exchange, Exchange::Idle)
            && self.moving.is_none()
            && turn.half.far.is_some_and(|far| far.telephone_event)
            && session.remote.as_ref().is_some_and(|remote| !remote.telephone_events.is_empty())
            && session.in_force().is_some_and(|what| !what.telephone_event)
            && let Some(what) = session.repeatable()
        {
            self.offer_unasked(Description { telephone_event: true, ..what }, turn);
        }
    }
}
