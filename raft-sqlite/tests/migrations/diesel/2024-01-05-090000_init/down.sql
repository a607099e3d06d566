DROP TABLE boats; DROP TABLE owners;
