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
