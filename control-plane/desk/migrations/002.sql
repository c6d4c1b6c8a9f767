ALTER TABLE ticket ADD COLUMN kind TEXT NOT NULL DEFAULT 'inbound';

CREATE TABLE callback (
  id TEXT PRIMARY KEY, -- of the ticket with which the caller had waited
  contact_id TEXT NOT NULL,
  queue TEXT NOT NULL,
  entered_at BIGINT NOT NULL,
  request TEXT NOT NULL, -- sealed with the contact's key
  attempt BIGINT NOT NULL DEFAULT 1,
  due_at BIGINT, -- null once it is over
  result TEXT -- of the last attempt
);
CREATE INDEX callback_due ON callback (due_at) WHERE due_at IS NOT NULL;
CREATE INDEX callback_contact ON callback (contact_id);
