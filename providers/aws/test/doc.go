// Package test tests the AWS provider against moto, an AWS emulator. Run "make moto" to install it.
package test
