CREATE TABLE `owners` (`id` integer PRIMARY KEY NOT NULL, `name` text);
--> statement-breakpoint
CREATE TABLE `boats` (
	`owner` integer,
	`moored` integer DEFAULT (unixepoch()) NOT NULL,
	FOREIGN KEY (`owner`) REFERENCES `owners`(`id`) ON UPDATE no action ON DELETE cascade
);
