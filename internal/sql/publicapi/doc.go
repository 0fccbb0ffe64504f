// Package publicapi hides Lockkeeper's PostgreSQL tables from Supabase's public API.
//
// Older Supabase projects grant every new table to the roles of that API, so any visitor could otherwise read parked
// entries or delete claims: https://supabase.com/docs/guides/database/postgres/roles
package publicapi
