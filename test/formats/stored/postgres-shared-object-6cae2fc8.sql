CREATE UNLOGGED TABLE public.tidemark_positions (
    user_key text NOT NULL,
    positions jsonb NOT NULL,
    touched timestamp with time zone NOT NULL
)
WITH (fillfactor='70');
CREATE UNLOGGED TABLE public.tidemark_positions_missing (
    reporter text NOT NULL,
    reported timestamp with time zone NOT NULL
);
INSERT INTO public.tidemark_positions VALUES ('0ec37f1c576a0cdedc9a1055f3d0ecf378c3bd3c0f3cabab2e8d1b46420cfb8d', '{"7727253120908920982/1": 46924256}', '2027-01-05 09:28:54.670821+00');
ALTER TABLE ONLY public.tidemark_positions_missing
    ADD CONSTRAINT tidemark_positions_missing_pkey PRIMARY KEY (reporter);
ALTER TABLE ONLY public.tidemark_positions
    ADD CONSTRAINT tidemark_positions_pkey PRIMARY KEY (user_key);
ALTER TABLE ONLY public.tidemark_positions
    ADD CONSTRAINT tidemark_positions_touched_user_key_key UNIQUE (touched, user_key);
