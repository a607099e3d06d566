PRAGMA foreign_keys=OFF;--> statement-breakpoint
CREATE TABLE `__new_owners` (`id` integer PRIMARY KEY NOT NULL, `name` text NOT NULL);
--> statement-breakpoint
INSERT INTO `__new_owners`("id", "name") SELECT "id", "name" FROM `owners`;--> statement-breakpoint
DROP TABLE `owners`;--> statement-breakpoint
ALTER TABLE `__new_owners` RENAME TO `owners`;--> statement-breakpoint
PRAGMA foreign_keys=ON;
