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
-- open, pending or snoozed. The last two need the state active.
ALTER TABLE conversation ADD COLUMN status TEXT NOT NULL DEFAULT 'open';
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
-- The web chat that an e-mail conversation continues.
ALTER TABLE conversation ADD COLUMN linked_id TEXT;
-- It differs from updated_at if 0.3.0 has changed the row last.
ALTER TABLE conversation ADD COLUMN synced_at BIGINT NOT NULL DEFAULT 0;
UPDATE conversation SET number = 100000 + place, rank_at = 4000000000000000 - updated_at
  FROM (SELECT id AS numbered_id, ROW_NUMBER() OVER (ORDER BY created_at, id) AS place FROM conversation) AS numbered
  WHERE id = numbered_id;
CREATE UNIQUE INDEX conversation_number ON conversation (number);
CREATE INDEX conversation_owned ON conversation (agent, entered_at, id) WHERE state = 'active' AND status = 'open';
CREATE INDEX conversation_idle ON conversation (updated_at)
  WHERE state = 'active' AND status = 'open' AND kind <> 'email' AND waiting_since IS NULL;
CREATE INDEX conversation_snoozed ON conversation (snoozed_until) WHERE snoozed_until IS NOT NULL;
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
  reopenings BIGINT NOT NULL DEFAULT 0
);
CREATE INDEX timing_started ON timing (started_at);
CREATE INDEX timing_conversation ON timing (conversation_id);
