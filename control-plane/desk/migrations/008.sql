-- What has lacked the capacity for an outbound call.
ALTER TABLE call ADD COLUMN congestion TEXT;

-- How many calls in a row have met congestion.
ALTER TABLE lead ADD COLUMN congestions BIGINT NOT NULL DEFAULT 0;
ALTER TABLE callback ADD COLUMN congestions BIGINT NOT NULL DEFAULT 0;

-- The last slowdown: its cause, its time, and the rate from which the campaign speeds up again.
ALTER TABLE campaign ADD COLUMN congestion TEXT;
ALTER TABLE campaign ADD COLUMN slowed_at BIGINT;
ALTER TABLE campaign ADD COLUMN slowed_calls_per_minute BIGINT;

-- What the menu or app has done with the call: screened, forwarded, closed or voicemail.
ALTER TABLE call ADD COLUMN outcome TEXT;

-- Reports look for the tickets of the other calls.
ALTER TABLE call ADD COLUMN cached_has_ticket BIGINT;
CREATE INDEX call_maybe_without_ticket ON call (started_at) WHERE cached_has_ticket IS NULL AND is_outbound = 0;

-- A call of an unknown caller that screening has rejected.
CREATE TABLE rejected_call (id TEXT PRIMARY KEY, started_at BIGINT NOT NULL);
CREATE INDEX rejected_call_started ON rejected_call (started_at);

ALTER TABLE ticket ADD COLUMN cached_is_warm_transfer BIGINT;
ALTER TABLE ticket ADD COLUMN cached_call_result TEXT;
ALTER TABLE ticket ADD COLUMN cached_first_contact BIGINT;
CREATE INDEX ticket_partly_cached ON ticket (entered_at) WHERE (cached_wrap_ms IS NULL OR cached_call_result IS NULL);

-- Of a resolution, once the customer's time to come back is over.
ALTER TABLE timing ADD COLUMN first_contact BIGINT;
CREATE INDEX timing_unsettled ON timing (ended_at) WHERE kind = 'resolution' AND first_contact IS NULL;

CREATE TABLE saved_report (
  id TEXT PRIMARY KEY,
  definition TEXT NOT NULL, -- JSON
  next_at BIGINT, -- null without a schedule
  last_run TEXT -- JSON
);

-- A call without a ticket, as the agent's page has reported it.
CREATE TABLE direct_call (
  id TEXT PRIMARY KEY, -- the agent and the page's id of the call, with a space between them
  agent TEXT NOT NULL,
  short_code TEXT, -- null for a longer number, which may be a customer's
  started_at BIGINT NOT NULL,
  answered_at BIGINT,
  ended_at BIGINT
);
CREATE INDEX direct_call_start ON direct_call (started_at);

-- Who has passed an open chat to its owner, until the owner replies.
ALTER TABLE conversation ADD COLUMN transferred_by TEXT;

-- What a bulk change has done to one conversation.
CREATE TABLE undo_record (
  id TEXT PRIMARY KEY,
  conversation_id TEXT NOT NULL REFERENCES conversation ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  author TEXT NOT NULL,
  snapshots TEXT NOT NULL, -- before and after, as JSON
  created_at BIGINT NOT NULL
);
CREATE INDEX undo_record_conversation ON undo_record (conversation_id);

-- An e-mail to a user. It is kept for 30 days, and only its job has the text.
CREATE TABLE user_mail (
  id TEXT PRIMARY KEY,
  account_id TEXT NOT NULL,
  address TEXT NOT NULL,
  purpose TEXT NOT NULL,
  status TEXT NOT NULL,
  problem TEXT,
  created_at BIGINT NOT NULL
);
CREATE INDEX user_mail_account ON user_mail (account_id, id);
ALTER TABLE account ADD COLUMN mails_notifications BIGINT NOT NULL DEFAULT 1;
-- That of the pages which the user has opened last.
ALTER TABLE account ADD COLUMN language TEXT;
CREATE INDEX conversation_linked ON conversation (linked_id) WHERE linked_id IS NOT NULL;

-- The process of the POP that may report the call's end.
ALTER TABLE call ADD COLUMN pop TEXT;
ALTER TABLE call ADD COLUMN pop_epoch BIGINT;

-- Of a call-back that reconnects a dropped call. It is given up at its review_at.
ALTER TABLE callback ADD COLUMN dropped_call TEXT;
ALTER TABLE callback ADD COLUMN dropped_at BIGINT;
CREATE INDEX callback_dropped ON callback (dropped_call) WHERE dropped_call IS NOT NULL;

-- The failure of the mesh that has dropped the call, and the new call in which its customer came back.
ALTER TABLE call ADD COLUMN lost_by TEXT;
ALTER TABLE call ADD COLUMN continued_by TEXT;
CREATE INDEX call_continued ON call (continued_by) WHERE continued_by IS NOT NULL;
-- The first answer in such a new call.
ALTER TABLE ticket ADD COLUMN is_reconnection BIGINT NOT NULL DEFAULT 0;

-- A question that does not belong to an article, or without one to any.
CREATE TABLE exclusion (id TEXT PRIMARY KEY, question TEXT NOT NULL, article TEXT);

-- The holds that the ticket's end has reported, as JSON. Null without any.
ALTER TABLE ticket ADD COLUMN holds TEXT;

-- The status with which the carrier has rejected an outbound call.
ALTER TABLE call ADD COLUMN sip_status BIGINT;

-- When desk learned of the call's end.
ALTER TABLE call ADD COLUMN end_stored_at BIGINT;

-- The files of a replicated desk. A file that was deleted may keep its row, without an upload.
CREATE TABLE file (id TEXT PRIMARY KEY, upload TEXT, changed_at BIGINT NOT NULL);
CREATE INDEX file_changed ON file (changed_at);
CREATE INDEX file_upload ON file (upload);
CREATE TABLE file_piece (id TEXT PRIMARY KEY, upload TEXT NOT NULL, created_at BIGINT NOT NULL, content BYTEA NOT NULL);
CREATE INDEX file_piece_upload ON file_piece (upload);

-- What people see in place of an object's id. The row's id is KIND/OBJECT.
CREATE TABLE display_name (id TEXT PRIMARY KEY, kind TEXT NOT NULL, object TEXT NOT NULL, name TEXT NOT NULL);

-- Words are folded otherwise, so the search index and the terms of contacts are built anew.
DELETE FROM meta WHERE id = 'search_swept';
CREATE INDEX term_contact ON term (substr(id, 23));
-- What a model makes of the customer's last words: negative, neutral or positive.
ALTER TABLE conversation ADD COLUMN sentiment TEXT;
ALTER TABLE transcript ADD COLUMN sentiment TEXT;
CREATE INDEX conversation_sentiment ON conversation (sentiment) WHERE sentiment IS NOT NULL;
CREATE INDEX transcript_sentiment ON transcript (sentiment) WHERE sentiment IS NOT NULL;
