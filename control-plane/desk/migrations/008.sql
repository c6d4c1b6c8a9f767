-- What has lacked the capacity for an outbound call.
ALTER TABLE call ADD COLUMN congestion TEXT;

-- How many calls in a row have met congestion.
ALTER TABLE lead ADD COLUMN congestions BIGINT NOT NULL DEFAULT 0;
ALTER TABLE callback ADD COLUMN congestions BIGINT NOT NULL DEFAULT 0;

-- The last slowdown: its cause, its time, and the rate from which the campaign speeds up again.
ALTER TABLE campaign ADD COLUMN congestion TEXT;
ALTER TABLE campaign ADD COLUMN slowed_at BIGINT;
ALTER TABLE campaign ADD COLUMN slowed_calls_per_minute BIGINT;
