# Two versions of `web`, which listen only on loopback, behind an ingress gateway.
variable "directory" { type = string }

locals {
  # Nomad gives the path of the agent's socket relative to the task's directory.
  envoy = "ln -sfn ../alloc alloc; exec envoy -c secrets/envoy_bootstrap.json --disable-hot-restart --concurrency 1"
}

job "shop" {
  dynamic "group" {
    for_each = ["v1", "v2"]
    labels   = [group.value]
    content {
      network { mode = "cni/mesh" }
      service {
        name = "web"
        port = "8080"
        tags = [group.value]
        check {
          type     = "http"
          path     = "/health"
          expose   = true
          interval = "1s"
          timeout  = "5s"
        }
        connect {
          sidecar_service {}
          sidecar_task {
            driver = "raw_exec"
            config {
              command = "sh"
              args    = ["-c", local.envoy]
            }
          }
        }
      }
      task "web" {
        driver = "raw_exec"
        config {
          command = "python3"
          args    = ["-m", "http.server", "8080", "--bind", "127.0.0.1", "--directory", "${var.directory}/${group.value}"]
        }
      }
    }
  }

  group "edge" {
    network {
      mode = "cni/mesh"
      port "inbound" {
        static = 9000
        to     = 9000
      }
    }
    service {
      name = "edge"
      port = "inbound"
      connect {
        gateway {
          ingress {
            listener {
              port     = 9000
              protocol = "http"
              service {
                name  = "web"
                hosts = ["*"]
              }
            }
          }
        }
        sidecar_task {
          driver = "raw_exec"
          config {
            command = "sh"
            args    = ["-c", local.envoy]
          }
        }
      }
    }
  }
}
