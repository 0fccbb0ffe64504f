package rows

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestQuotedRemovesJavaClass(t *testing.T) {
	for name, tt := range map[string]struct{ text, want string }{
		"JDK class in capitals": {text: `["java.util.UUID","7"]`, want: "7"},
		"own class in capitals": {text: `["shop.SKU","b.X7"]`, want: "b.X7"},
		"nested class":          {text: `["com.my_shop.v2.Order$State","PAID"]`, want: "PAID"},
		"capitalized package":   {text: `["Shop.State","PAID"]`, want: "PAID"},
		"both in capitals":      {text: `["Shop.SKU","b7"]`, want: "b7"},
		"named like a file":     {text: `["shop.PDF",{"pages":1}]`, want: `{"pages":1}`},
		"URL with same suffix":  {text: `["java.net.URL","http://a/b.URL"]`, want: "http://a/b.URL"},
		"array class":           {text: `["[Ljava.util.UUID;",["7"]]`, want: `["7"]`},
		"wrapped file name":     {text: `["java.net.URI","IMG_1.JPG"]`, want: "IMG_1.JPG"},
		"wrapped class name":    {text: `["java.lang.Class","school.Class"]`, want: "school.Class"},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, ReadQuoted(value.Text, tt.text), tt.want)
		})
	}
}

func TestQuotedKeepsPairOfDottedNames(t *testing.T) {
	for name, text := range map[string]string{
		"photos":           `["IMG_1.JPG","IMG_2.JPG"]`,
		"mixed extensions": `["IMG_1.MP4","cover.png"]`,
		"lowercase files":  `["front.JPG", "back.JPG" ]`,
		"lowercase, mixed": `["front.JPG","back side.png"]`,
		"rare extension":   `["front.CR2","back.CR2"]`,
		"numbered files":   `["1.PDF","2.DOC"]`,
		"file and size":    `["IMG_1.JPG",2048]`,
		"user names":       `["Ann.Lee","Bob.Ray"]`,
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, ReadQuoted(value.Text, text), text)
		})
	}
}
