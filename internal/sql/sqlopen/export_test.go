package sqlopen

// MySQLVersion exposes mysqlVersion to the external tests.
var MySQLVersion = mysqlVersion
