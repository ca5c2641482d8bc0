# The job of programs/test_nomad.py. The test runs the web server, so the task only waits.
variable "port" {
  type = number
}

job "web" {
  update {
    health_check     = "checks"
    min_healthy_time = "1s"
  }

  group "web" {
    network {
      port "http" {
        static = var.port
      }
    }

    service {
      name                = "web"
      port                = "http"
      tags                = ["blue"]
      enable_tag_override = true
      meta {
        version = "7"
      }
      tagged_addresses {
        public = "127.0.0.2"
      }
      check {
        name                     = "page"
        type                     = "http"
        path                     = "/health"
        interval                 = "1s"
        timeout                  = "30s"
        failures_before_critical = 2
      }
      check {
        name     = "port"
        type     = "tcp"
        interval = "1s"
        timeout  = "30s"
      }
    }

    task "worker" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["1200"]
      }

      # It has no address. Nomad runs the script, and reports to a TTL check.
      service {
        name = "worker"
        check {
          name     = "script"
          type     = "script"
          command  = "/bin/true"
          interval = "5s"
          timeout  = "30s"
        }
      }

      template {
        data        = "{{ key \"web/workers\" }}{{ range service \"web\" }} {{ .Address }}:{{ .Port }}{{ end }}"
        destination = "local/settings"
        change_mode = "noop"
      }
    }
  }
}
