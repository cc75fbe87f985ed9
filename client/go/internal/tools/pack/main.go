// Command pack writes a module zip file to standard output. It reads the names of the files from standard input.
//
//	pack DIRECTORY MODULE@VERSION
package main

import (
	"archive/zip"
	"bufio"
	"errors"
	"log"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: pack DIRECTORY MODULE@VERSION")
	}
	if err := pack(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func pack(directory, prefix string) error {
	archive, names := zip.NewWriter(os.Stdout), bufio.NewScanner(os.Stdin)
	for names.Scan() {
		content, err := os.ReadFile(filepath.Join(directory, names.Text()))
		if err != nil {
			return err
		}
		entry, err := archive.Create(prefix + "/" + names.Text())
		if err != nil {
			return err
		}
		if _, err := entry.Write(content); err != nil {
			return err
		}
	}
	return errors.Join(names.Err(), archive.Close())
}
