CREATE UNLOGGED TABLE public.tidemark_positions (
    user_key text NOT NULL,
    positions jsonb NOT NULL,
    touched timestamp with time zone NOT NULL
)
WITH (fillfactor='70');
INSERT INTO public.tidemark_positions VALUES ('72b4bba5898aab579f0a801d670baee5d3803c64682a26fbff345db311c73851', '{"7000000000000000001/1": 100}', '2027-01-05 09:28:39.941591+00');
ALTER TABLE ONLY public.tidemark_positions
    ADD CONSTRAINT tidemark_positions_pkey PRIMARY KEY (user_key);
ALTER TABLE ONLY public.tidemark_positions
    ADD CONSTRAINT tidemark_positions_touched_user_key_key UNIQUE (touched, user_key);
