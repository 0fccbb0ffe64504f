package cron

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestWordsDescribesExpression(t *testing.T) {
	const oddDays = "1, 3, 5, 7, 9, 11, 13, 15, 17, 19, 21, 23, 25, 27, 29 and 31"
	for expr, want := range map[string]string{
		"30 2 * * MON-FRI":      "at 02:30 on Monday to Friday",
		"0 4 * * 0":             "at 04:00 on Sunday",
		"0 4 * * 6,7":           "at 04:00 on Saturday and Sunday",
		"0 4 15,L * *":          "at 04:00 on day 15 and the last day of the month",
		"0 4 * * MON,TUE#2":     "at 04:00 on Monday and the second Tuesday of the month",
		"@daily":                "at 00:00 every day",
		"@hourly":               "every hour",
		"5 * * * *":             "at minute 5 of every hour",
		"* * * * *":             "every minute",
		"*/15 8-18 * * MON-FRI": "every 15 minutes from 08:00 to 18:45 on Monday to Friday",
		"*/7 * * * *":           "at minute 0, 7, 14, 21, 28, 35, 42, 49 and 56 of every hour",
		"*/10 3 * * *":          "every 10 minutes from 03:00 to 03:50",
		"5 */2 * * *":           "every 2 hours from 00:05 to 22:05",
		"0 */6 * * *":           "at 00:00, 06:00, 12:00 and 18:00 every day",
		"0,30 1,5,7 * * *":      "at minute 0 and 30 of hour 1, 5 and 7",
		"0 6 1 * *":             "at 06:00 on day 1 of the month",
		"0 6 1-7 */6 *":         "at 06:00 on day 1 to 7 of the month in January and July",
		"0 6 13 * FRI":          "at 06:00 on day 13 of the month and on Friday",
		"0 6 */2 * FRI":         "at 06:00 on day " + oddDays + " of the month if it is Friday",
	} {
		t.Run(expr, func(t *testing.T) { assert.Equal(t, Parse(expr, time.UTC).Words(), want) })
	}
}
