package ledger

// DeleteKeys is the step of Retire that follows its check of the staging logs.
var DeleteKeys = (*Ledger).deleteKeys
