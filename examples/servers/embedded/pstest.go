// Serves Google's in-memory fake of Pub/Sub on the loopback port in the first argument.
package main

import (
	"os"

	"cloud.google.com/go/pubsub/pstest"
)

func main() {
	pstest.NewServerWithAddress("127.0.0.1:" + os.Args[1])
	select {}
}
