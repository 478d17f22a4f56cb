ALTER ROLE SESSION_USER IN DATABASE template0 SET application_name = 'tidemark-decision 3 2.001';
