// Runs VMware's simulator as an ESXi host on loopback, with the files that sources.sh has written to the current folder.
// Each folder in the datastore becomes a VM, whose name selects its faults.
package main

import (
	"crypto/tls"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/types"
)

var (
	vms     = map[string]*simulator.VirtualMachine{}
	calls   atomic.Int32
	reads   atomic.Int32
	stalled atomic.Bool
	expired atomic.Value
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// fault returns the status with which a download fails, or 0. The simulator itself serves files without a login.
func fault(request *http.Request) int {
	cookie, err := request.Cookie("vmware_soap_session")
	if err != nil || expired.Load() == cookie.Value {
		return http.StatusUnauthorized
	}
	if request.Method != http.MethodGet {
		log.Fatal("the client changes a file")
	}
	switch request.URL.Path {
	case "/folder/R&D 1/disk-flat.vmdk":
		switch reads.Add(1) {
		case 2:
			return http.StatusServiceUnavailable
		case 3:
			panic(http.ErrAbortHandler)
		case 5:
			expired.Store(cookie.Value)
			return http.StatusUnauthorized
		}
	case "/folder/woken/disk-flat.vmdk":
		vms["woken"].Runtime.PowerState = types.VirtualMachinePowerStatePoweredOn
	case "/folder/written/disk-flat.vmdk":
		check(os.WriteFile("store/written/disk.vmdk", []byte("CID=0000000b\n"), 0o600))
	case "/folder/stalled/disk-flat.vmdk":
		var at int64
		_, err = fmt.Sscanf(request.Header.Get("Range"), "bytes=%d", &at)
		check(err)
		if at >= 148<<20 && at < 156<<20 && !stalled.Swap(true) {
			fmt.Println("a download stalls")
			<-request.Context().Done()
		}
	}
	return 0
}

func main() {
	folders, err := os.ReadDir("store")
	check(err)
	password, err := os.ReadFile("password")
	check(err)
	certificate, err := tls.LoadX509KeyPair("certificate.pem", "key.pem")
	check(err)

	model := simulator.ESX()
	model.Machine, model.Autostart = len(folders), false
	check(model.Create())
	store := simulator.Map.Any("Datastore").(*simulator.Datastore)
	store.Info.GetDatastoreInfo().Url = "store"
	store.Summary.Url = "/vmfs/volumes/5f-01"
	// The model's data centre also lists a datastore that does not exist.
	centre := simulator.Map.Any("Datacenter").(*simulator.Datacenter)
	centre.Datastore = []types.ManagedObjectReference{store.Reference()}
	for index, entity := range simulator.Map.All("VirtualMachine") {
		vm := entity.(*simulator.VirtualMachine)
		vm.Name = folders[index].Name()
		vm.Config.Files.VmPathName = fmt.Sprintf("[%s] %s/vm.vmx", store.Name, vm.Name)
		vms[vm.Name] = vm
	}
	vms["running"].Runtime.PowerState = types.VirtualMachinePowerStatePoweredOn

	service := model.Service
	service.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, MaxVersion: tls.VersionTLS12}
	service.Listen = &url.URL{Host: "127.0.0.1:0", User: url.UserPassword("root", strings.TrimSpace(string(password)))}
	// Patterns with a host take precedence over those of the simulator.
	service.ServeMux = http.NewServeMux()
	service.ServeMux.HandleFunc("127.0.0.1/sdk", func(writer http.ResponseWriter, request *http.Request) {
		check(os.WriteFile("called", nil, 0o600))
		// The connection breaks before the first login.
		if calls.Add(1) == 2 {
			panic(http.ErrAbortHandler)
		}
		service.ServeSDK(writer, request)
	})
	service.ServeMux.HandleFunc("127.0.0.1/folder/", func(writer http.ResponseWriter, request *http.Request) {
		if status := fault(request); status != 0 {
			writer.WriteHeader(status)
		} else {
			service.ServeDatastore(writer, request)
		}
	})
	fmt.Println("listening on", service.NewServer().URL.Host)
	select {}
}
