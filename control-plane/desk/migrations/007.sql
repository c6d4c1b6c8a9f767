-- When the code was set through the API.
ALTER TABLE wrap_up ADD COLUMN set_at BIGINT;
-- 0 until the router has reported the wrap-up.
ALTER TABLE wrap_up ADD COLUMN is_reported BIGINT NOT NULL DEFAULT 1;

-- An outcome that was set before the mesh has reported the agent of its ticket.
CREATE TABLE early_disposition (
  id TEXT PRIMARY KEY, -- that of its wrap-up
  code TEXT NOT NULL,
  set_at BIGINT NOT NULL
);

ALTER TABLE callback ADD COLUMN requested_at BIGINT;
-- When its calling hours are to be checked again.
ALTER TABLE callback ADD COLUMN review_at BIGINT;
ALTER TABLE callback ADD COLUMN is_held BIGINT NOT NULL DEFAULT 0;
-- How many of its tickets a hold has ended. They count as no attempts.
ALTER TABLE callback ADD COLUMN holds BIGINT NOT NULL DEFAULT 0;
-- Whether an agent has its ticket.
ALTER TABLE callback ADD COLUMN is_taken BIGINT NOT NULL DEFAULT 0;

ALTER TABLE lead ADD COLUMN consent_at BIGINT;
CREATE INDEX lead_listed ON lead (campaign, contact_id);

-- The SIP status and the end of the last transfer or consultation that a number did not answer.
ALTER TABLE call ADD COLUMN dial_status BIGINT;
ALTER TABLE call ADD COLUMN dial_failed_at BIGINT;

-- A number that an imported row has refused calls for.
CREATE TABLE refusal (
  id TEXT PRIMARY KEY, -- the keyed hash of the number, followed by the campaign of the import
  refused_at BIGINT NOT NULL
);

-- Copies of what reports need from other tables. They are null until reports/cache.rs fills them in.
ALTER TABLE ticket ADD COLUMN cached_wrap_ms BIGINT;
ALTER TABLE ticket ADD COLUMN cached_is_outbound BIGINT;
ALTER TABLE ticket ADD COLUMN cached_is_first BIGINT;
ALTER TABLE ticket ADD COLUMN cached_is_repeat BIGINT;
ALTER TABLE ticket ADD COLUMN cached_score BIGINT;
CREATE INDEX ticket_uncached ON ticket (entered_at) WHERE cached_wrap_ms IS NULL;
-- The id of a conversation's ticket is that of the conversation, a dot and a number.
CREATE INDEX ticket_conversation ON ticket (RTRIM(id, '0123456789')) WHERE channel <> 'voice';
-- After a failed transfer, the wait included that of the ticket before.
UPDATE ticket SET wait_ms = wait_ended_at - queued_at
  WHERE call_id IS NOT NULL AND kind = 'inbound' AND queued_at > entered_at + 1000
  AND wait_ended_at - queued_at BETWEEN 0 AND wait_ms;
CREATE INDEX agent_interval_agent ON agent_interval (agent, is_busy, started_at, ended_at, status);

-- An offer that its agent has missed or declined.
CREATE TABLE failed_offer (
  id TEXT PRIMARY KEY,
  ticket_id TEXT NOT NULL,
  entered_at BIGINT NOT NULL, -- that of its ticket
  agent TEXT NOT NULL,
  result TEXT NOT NULL -- missed, declined or void
);
CREATE INDEX failed_offer_entered ON failed_offer (entered_at);

-- Its clock differs from that of the call's stream and tickets.
ALTER TABLE recording ADD COLUMN is_misaligned BIGINT NOT NULL DEFAULT 0;

-- A call from the workspace's own test page.
CREATE TABLE test_call (
  id TEXT PRIMARY KEY,
  seen_at BIGINT NOT NULL
);

-- Null until this version has seen a row that 0.3.0 has added.
ALTER TABLE conversation ADD COLUMN number BIGINT;
-- open, pending or snoozed. The last two need the state active. The name status would make a query of 0.3.0 ambiguous.
ALTER TABLE conversation ADD COLUMN work_status TEXT NOT NULL DEFAULT 'open';
ALTER TABLE conversation ADD COLUMN snoozed_until BIGINT;
-- From 0 (low) to 3 (urgent).
ALTER TABLE conversation ADD COLUMN priority BIGINT NOT NULL DEFAULT 1;
ALTER TABLE conversation ADD COLUMN assigned_at BIGINT;
-- The start, the half time and the deadline of the running response.
ALTER TABLE conversation ADD COLUMN waiting_since BIGINT;
ALTER TABLE conversation ADD COLUMN release_at BIGINT;
ALTER TABLE conversation ADD COLUMN due_at BIGINT;
ALTER TABLE conversation ADD COLUMN is_overdue BIGINT NOT NULL DEFAULT 0;
-- Its place in the inbox.
ALTER TABLE conversation ADD COLUMN rank_at BIGINT NOT NULL DEFAULT 0;
-- The conversation that an e-mail conversation continues.
ALTER TABLE conversation ADD COLUMN linked_id TEXT;
-- confirmed, unconfirmed or abandoned, if the bot has taken part.
ALTER TABLE conversation ADD COLUMN bot_outcome TEXT;
-- spam or duplicate, while it is resolved as one.
ALTER TABLE conversation ADD COLUMN close_reason TEXT;
-- The case whose resolution ends its snooze.
ALTER TABLE conversation ADD COLUMN awaited_case_id TEXT;
-- It is with a third party, about the conversation linked_id.
ALTER TABLE conversation ADD COLUMN is_forward BIGINT NOT NULL DEFAULT 0;
-- It differs from updated_at if 0.3.0 has changed the row last.
ALTER TABLE conversation ADD COLUMN synced_at BIGINT NOT NULL DEFAULT 0;
UPDATE conversation SET number = 100000 + place, rank_at = 4000000000000000 - updated_at
  FROM (SELECT id AS numbered_id, ROW_NUMBER() OVER (ORDER BY created_at, id) AS place FROM conversation) AS numbered
  WHERE id = numbered_id;
CREATE UNIQUE INDEX conversation_number ON conversation (number);
CREATE INDEX conversation_owned ON conversation (agent, entered_at, id) WHERE state = 'active' AND work_status = 'open';
CREATE INDEX conversation_idle ON conversation (updated_at)
  WHERE state = 'active' AND work_status = 'open' AND kind <> 'email' AND waiting_since IS NULL;
CREATE INDEX conversation_snoozed ON conversation (snoozed_until) WHERE snoozed_until IS NOT NULL;
CREATE INDEX conversation_awaiting ON conversation (awaited_case_id) WHERE awaited_case_id IS NOT NULL;
CREATE INDEX conversation_due ON conversation (due_at) WHERE due_at IS NOT NULL AND is_overdue = 0;
CREATE INDEX conversation_unsynced ON conversation (updated_at) WHERE synced_at <> updated_at;

CREATE TABLE label (id TEXT PRIMARY KEY, name TEXT NOT NULL);

CREATE TABLE conversation_label (
  id TEXT PRIMARY KEY, -- those of the conversation and the label, with a space between them
  conversation_id TEXT NOT NULL REFERENCES conversation ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  label_id TEXT NOT NULL REFERENCES label ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED
);
CREATE INDEX conversation_label_conversation ON conversation_label (conversation_id, label_id);
CREATE INDEX conversation_label_label ON conversation_label (label_id, conversation_id);

-- A first response, a next response or a resolution.
CREATE TABLE timing (
  id TEXT PRIMARY KEY,
  conversation_id TEXT REFERENCES conversation ON DELETE SET NULL DEFERRABLE INITIALLY DEFERRED,
  kind TEXT NOT NULL, -- first, next or resolution
  channel TEXT NOT NULL,
  medium TEXT NOT NULL, -- the kind of the channel
  queue TEXT NOT NULL,
  agent TEXT,
  started_at BIGINT NOT NULL,
  due_at BIGINT,
  ended_at BIGINT,
  outcome TEXT, -- answered, no_reply, abandoned or resolved
  counted_from BIGINT, -- the start of the time that the durations still lack, or null while it is stopped
  duration_ms BIGINT,
  business_ms BIGINT,
  reopenings BIGINT NOT NULL DEFAULT 0,
  label_ids TEXT, -- those of its conversation, separated by spaces
  score BIGINT -- the customer's rating of a resolution
);
-- With the kind first, SQLite would choose this index for every query of one kind.
CREATE INDEX timing_started ON timing (started_at, kind);
CREATE INDEX timing_conversation ON timing (conversation_id, agent);

-- The order of the views. With the further columns, filters and counts read only this index.
-- It lacks agent, because SQLite would then prefer it to conversation_agent.
CREATE INDEX conversation_rank ON conversation
  (state, rank_at, id, contact_id, work_status, priority, is_overdue, kind, queue, channel);
CREATE INDEX conversation_agent ON conversation (agent, state, closed_at) WHERE agent IS NOT NULL;
CREATE INDEX contact_minor ON contact (id) WHERE is_minor = 1;

CREATE TABLE read_mark (
  id TEXT PRIMARY KEY, -- those of the conversation and the user, with a space between them
  conversation_id TEXT NOT NULL REFERENCES conversation ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  seen BIGINT NOT NULL -- how many of the customer's messages the user has read
);
CREATE INDEX read_mark_conversation ON read_mark (conversation_id);

CREATE TABLE draft (
  id TEXT PRIMARY KEY, -- as that of a read mark
  conversation_id TEXT NOT NULL REFERENCES conversation ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  content TEXT NOT NULL -- sealed with the contact's key
);
CREATE INDEX draft_conversation ON draft (conversation_id);

CREATE TABLE notification (
  id TEXT PRIMARY KEY, -- the conversation, the user and the kind, with dots between them
  account_id TEXT NOT NULL,
  kind TEXT NOT NULL,
  conversation_id TEXT REFERENCES conversation ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  call_id TEXT, -- in place of a conversation
  author TEXT,
  at BIGINT NOT NULL,
  is_read BIGINT NOT NULL,
  mail_at BIGINT -- null once it is read or sent by e-mail
);
CREATE INDEX notification_account ON notification (account_id, is_read, at);
CREATE INDEX notification_conversation ON notification (conversation_id);
CREATE INDEX notification_at ON notification (at);
CREATE INDEX notification_mail ON notification (mail_at) WHERE mail_at IS NOT NULL;

-- The words of a conversation, a call, a case or a contact.
CREATE TABLE search_index (
  id TEXT PRIMARY KEY, -- that of the record
  contact_id TEXT NOT NULL REFERENCES contact ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  kind TEXT NOT NULL,
  number BIGINT NOT NULL UNIQUE, -- its first sequence, by which instances know it
  sequence BIGINT NOT NULL UNIQUE, -- rises with every change of any row
  stamp BIGINT NOT NULL, -- that of the record when it was last read whole
  began_at BIGINT NOT NULL,
  changed_at BIGINT NOT NULL,
  bloom TEXT NOT NULL -- a Bloom filter, sealed with the contact's key
);
CREATE INDEX search_index_contact ON search_index (contact_id);

-- A record that is to be indexed.
CREATE TABLE search_queue (
  id TEXT PRIMARY KEY,
  kind TEXT NOT NULL,
  record_id TEXT NOT NULL,
  part_id TEXT, -- the one message or utterance that is new
  queued_at BIGINT NOT NULL
);

-- What desk knows about the visitor of a web chat.
CREATE TABLE chat_visit (
  id TEXT PRIMARY KEY REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  address TEXT, -- sealed with the contact's key
  address_changes BIGINT NOT NULL DEFAULT 0,
  page TEXT, -- sealed with the contact's key
  present_at BIGINT, -- the widget's last request
  is_watched BIGINT NOT NULL DEFAULT 0, -- 1 until the visitor's absence has been handled
  mailed_at BIGINT
);
CREATE INDEX chat_visit_watched ON chat_visit (present_at) WHERE is_watched = 1;

-- A reply in a web chat that was also sent by e-mail. It is kept for a day, for the limits.
CREATE TABLE chat_mail (
  id TEXT PRIMARY KEY, -- that of the reply
  mail_id TEXT NOT NULL, -- that of the e-mail's first reply
  channel TEXT NOT NULL,
  recipient TEXT NOT NULL, -- a keyed hash
  sent_at BIGINT NOT NULL
);
CREATE INDEX chat_mail_sent ON chat_mail (sent_at);

CREATE INDEX timing_resolved ON timing (ended_at) WHERE kind = 'resolution';

-- Those of its addresses that nothing vouches for, sealed with the data key.
ALTER TABLE contact ADD COLUMN claimed_emails TEXT;
-- The version whose addresses are in contact_email. An instance of 0.3.0 leaves it behind.
ALTER TABLE contact ADD COLUMN indexed_version BIGINT NOT NULL DEFAULT 0;
-- pending or merged, for a contact that 0.3.0 has made of an e-mail's sender.
ALTER TABLE contact ADD COLUMN automatic_merge TEXT;
CREATE INDEX contact_unindexed ON contact (id) WHERE indexed_version <> version;
CREATE INDEX contact_automatic_merge ON contact (automatic_merge, id) WHERE automatic_merge IS NOT NULL;

CREATE TABLE contact_email (
  id TEXT PRIMARY KEY, -- the next two columns
  hash TEXT NOT NULL, -- of the address, keyed
  contact_id TEXT NOT NULL REFERENCES contact (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  is_claimed BIGINT NOT NULL
);
CREATE INDEX contact_email_hash ON contact_email (hash, is_claimed, contact_id);
CREATE INDEX contact_email_contact ON contact_email (contact_id);

-- Two contacts that somebody has found to be different people. Each pair has a row in both directions.
CREATE TABLE distinction (
  id TEXT PRIMARY KEY, -- the next two columns
  contact_id TEXT NOT NULL REFERENCES contact (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  other_id TEXT NOT NULL REFERENCES contact (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED
);
CREATE INDEX distinction_contact ON distinction (contact_id);
CREATE INDEX distinction_other ON distinction (other_id);

-- An e-mail's headers, sealed with the contact's key. 0.3.0 would drop them from content.
ALTER TABLE message ADD COLUMN mail TEXT;

-- The Message-ID of a received e-mail.
CREATE TABLE mail_id (
  id TEXT PRIMARY KEY, -- the next two columns
  hash TEXT NOT NULL, -- keyed
  conversation_id TEXT NOT NULL REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED
);
CREATE INDEX mail_id_hash ON mail_id (hash);
CREATE INDEX mail_id_conversation ON mail_id (conversation_id);

-- An address other than the customer's in the headers of a conversation's e-mails.
CREATE TABLE participant (
  id TEXT PRIMARY KEY, -- the next two columns
  hash TEXT NOT NULL, -- of the address, keyed
  conversation_id TEXT NOT NULL REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  role BIGINT NOT NULL -- 0 is only named, 1 may write in it, and 2 also gets replies
);
CREATE INDEX participant_hash ON participant (hash);
CREATE INDEX participant_conversation ON participant (conversation_id);

-- Null in the rows of 0.3.0.
ALTER TABLE audit ADD COLUMN mac TEXT;
ALTER TABLE audit ADD COLUMN client TEXT;

ALTER TABLE credential ADD COLUMN client TEXT;
ALTER TABLE credential ADD COLUMN used_at BIGINT;
-- A session ends so long after used_at.
ALTER TABLE credential ADD COLUMN idle_ms BIGINT;
ALTER TABLE credential ADD COLUMN needs_totp BIGINT NOT NULL DEFAULT 0;

-- The users of 0.3.0 keep this right. It is not in rights, which 0.3.0 could then not read.
ALTER TABLE account ADD COLUMN sms_anywhere BIGINT NOT NULL DEFAULT 1;

-- A change that a restore must not undo.
CREATE TABLE journal (
  id TEXT PRIMARY KEY,
  at BIGINT NOT NULL,
  statement TEXT, -- JSON, until it is in a file
  file TEXT
);
CREATE INDEX journal_pending ON journal (id) WHERE file IS NULL;

CREATE TABLE quota (id TEXT PRIMARY KEY, used BIGINT NOT NULL, expires_at BIGINT NOT NULL);

-- A version of a document or of a telephony object, without its secret.
CREATE TABLE revision (
  id TEXT PRIMARY KEY,
  object TEXT NOT NULL, -- KIND/NAME
  number BIGINT NOT NULL,
  author TEXT NOT NULL,
  created_at BIGINT NOT NULL,
  text TEXT -- null after a deletion
);
CREATE UNIQUE INDEX revision_object ON revision (object, number);

ALTER TABLE article ADD COLUMN url TEXT NOT NULL DEFAULT '';
ALTER TABLE article ADD COLUMN category TEXT NOT NULL DEFAULT '';
ALTER TABLE article ADD COLUMN is_published BIGINT NOT NULL DEFAULT 0;
-- JSON. What sending a saved reply does to its conversation.
ALTER TABLE article ADD COLUMN actions TEXT NOT NULL DEFAULT '{}';

CREATE TABLE article_image (
  id TEXT PRIMARY KEY,
  media_type TEXT NOT NULL,
  content TEXT NOT NULL, -- Base64
  created_at BIGINT NOT NULL
);

CREATE TABLE bot_draft (
  id TEXT PRIMARY KEY,
  object TEXT NOT NULL, -- article/NAME/LANGUAGE, flow/NAME or settings/bot
  text TEXT, -- TOML, or null for a deletion
  base TEXT, -- what was published when it was saved
  context TEXT NOT NULL, -- a hash of the other languages that it depends on
  author TEXT NOT NULL,
  version BIGINT NOT NULL,
  updated_at BIGINT NOT NULL
);
CREATE UNIQUE INDEX bot_draft_object ON bot_draft (object);

CREATE TABLE bot_publication (
  id TEXT PRIMARY KEY,
  author TEXT NOT NULL,
  created_at BIGINT NOT NULL,
  is_forced BIGINT NOT NULL,
  objects TEXT NOT NULL, -- JSON
  content TEXT NOT NULL, -- JSON of the drafts, and of their objects before and after
  rolled_back_at BIGINT
);

CREATE TABLE bot_question (id TEXT PRIMARY KEY, line BIGINT NOT NULL, question TEXT NOT NULL, expected TEXT, language TEXT);

CREATE TABLE bot_run (
  id TEXT PRIMARY KEY,
  version TEXT NOT NULL, -- a hash of what it tests
  created_at BIGINT NOT NULL,
  ended_at BIGINT,
  done BIGINT NOT NULL,
  total BIGINT NOT NULL,
  error TEXT,
  summary TEXT, -- JSON
  results TEXT NOT NULL -- JSON
);

CREATE TABLE unanswered (
  id TEXT PRIMARY KEY, -- of the message
  conversation_id TEXT NOT NULL REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  closest TEXT, -- the name of an article
  is_refusal BIGINT NOT NULL, -- that article did not help
  created_at BIGINT NOT NULL
);
CREATE INDEX unanswered_conversation ON unanswered (conversation_id);

-- The user reads only the work of the queues that their skills fit.
ALTER TABLE account ADD COLUMN is_confined BIGINT NOT NULL DEFAULT 0;

CREATE TABLE saved_view (
  id TEXT PRIMARY KEY,
  account_id TEXT, -- null if it is shared
  name TEXT NOT NULL,
  query TEXT NOT NULL
);

-- A contact whose messages on a channel are resolved as spam.
CREATE TABLE blocked_sender (
  id TEXT PRIMARY KEY, -- the contact, the channel and whether the sender was verified
  contact_id TEXT NOT NULL REFERENCES contact (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED
);
CREATE INDEX blocked_sender_contact ON blocked_sender (contact_id);

CREATE TABLE rating (
  id TEXT PRIMARY KEY, -- the secret in its link
  conversation_id TEXT NOT NULL UNIQUE REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  asked_at BIGINT NOT NULL,
  rated_at BIGINT,
  score BIGINT,
  comment_id TEXT -- the message that has the customer's comment
);
CREATE INDEX rating_rated ON rating (rated_at) WHERE rated_at IS NOT NULL;

-- When a rule for idle conversations has last looked at one.
CREATE TABLE idle_mark (
  id TEXT PRIMARY KEY, -- the conversation and the rule, with a space between them
  conversation_id TEXT NOT NULL REFERENCES conversation (id) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
  at BIGINT NOT NULL
);
CREATE INDEX idle_mark_conversation ON idle_mark (conversation_id);

-- The failures of a rule since it was last saved.
CREATE TABLE rule_failure (id TEXT PRIMARY KEY, count BIGINT NOT NULL, at BIGINT NOT NULL, error TEXT NOT NULL);

-- A call that the router has given to a confined agent. Its ticket names the agent only when it ends.
CREATE TABLE call_party (
  id TEXT PRIMARY KEY -- the call and the agent, with a space between them
);
