# `tofu test` with a mocked provider: no account and no network. tests/deploy/test_aws.py supplies
# exchange_toml and program_archive, and starts an exchange from the result of the run "zones".

mock_provider "aws" {
  mock_data "aws_region" {
    defaults = { region = "us-east-1" }
  }
  mock_data "aws_partition" {
    defaults = { partition = "aws" }
  }
  mock_data "aws_ec2_instance_type" {
    defaults = {
      default_cores              = 8
      valid_threads_per_core     = [1, 2]
      supported_architectures    = ["x86_64"]
      instance_storage_supported = true
      hypervisor                 = "nitro"
    }
  }
  mock_resource "aws_s3_bucket" {
    defaults = { id = "exchange-files", arn = "arn:aws:s3:::exchange-files" }
  }
  mock_resource "aws_ebs_volume" {
    defaults = { id = "vol-0123" }
  }
  mock_resource "aws_placement_group" {
    defaults = { arn = "arn:aws:ec2:us-east-1:123456789012:placement-group/exchange" }
  }
}

variables {
  vpc_id = "vpc-0123"
  access = { members = ["10.1.0.0/16"], operators = ["10.2.0.0/24"], monitoring = ["10.2.0.0/24"] }
  subnets = [
    { zone = "us-east-1a", cidr = "10.77.0.0/26", route_table_id = "rtb-0123" },
    { zone = "us-east-1b", cidr = "10.77.0.64/26", route_table_id = "rtb-0123" },
    { zone = "us-east-1c", cidr = "10.77.0.128/26", route_table_id = "rtb-0123" },
  ]
}

run "cluster" {
  command = plan

  variables {
    layout         = "cluster"
    node_count     = 5
    subnets        = [{ zone = "us-east-1a", cidr = "10.77.0.0/26", route_table_id = "rtb-0123" }]
    host_names     = ["trade.example.com"]
    feed_receivers = ["10.1.0.5:5001"]
  }

  assert {
    condition     = aws_placement_group.this.strategy == "cluster" && alltrue([for each in aws_instance.machine : each.placement_group == "exchange-cluster"])
    error_message = "All machines must be in one cluster placement group."
  }
  assert {
    condition     = keys(aws_ebs_volume.data) == ["gateway-1", "gateway-2", "services"] && strcontains(aws_instance.machine["node-5"].user_data, "Instance_Storage")
    error_message = "The nodes must use their local disks, and the others volumes."
  }
  assert {
    condition     = aws_instance.machine["node-1"].cpu_options[0].threads_per_core == 1
    error_message = "A node must have whole cores."
  }
}

run "zones" {
  command = plan

  variables {
    gateway_count = 1
    pin_cores     = false
  }

  assert {
    condition     = length(distinct([for n in [1, 2, 3] : aws_ebs_volume.data["node-${n}"].availability_zone])) == 3
    error_message = "Each node must have a volume in a zone of its own."
  }
  assert {
    condition     = length(aws_ec2_capacity_reservation.machine) == 5 && !anytrue(values(local.is_spread))
    error_message = "Each machine must have a reservation, which holds nothing in a spread group."
  }
}

run "role" {
  command = plan

  variables {
    node_count    = 5
    access        = { members = [for n in range(7) : "10.1.${n}.0/24"], operators = ["10.2.0.0/24"], monitoring = ["10.3.0.0/24"] }
    exchange_toml = <<-END
      # authority = "tls/ca.pem", tls_certificate = "tls/members.pem"
      kyc.webhook_secret_file = "kyc"
      login = { provider_name = "Ours", provider_secret_file = "provider" }
      [store]
      # password_file = "symbols.csv"

        password_file = './postgres'
      [kafka]
      password_file = "/etc/exchange/kafka"
      [notifications] # mail
      webhook_hosts = ["hooks.example.com"]
      mail_password_file = "mail"
      [archive]
      s3 = "s3://records/of/exchange/"
      s3_credentials = "aws"
      [other]
      key = "symbols.csv"
    END
    files         = { for name in ["kyc", "provider", "postgres", "kafka", "mail", "symbols.csv"] : name => "variables.tf" }
  }
}

run "spares" {
  command = plan

  variables {
    spares        = true
    gateway_count = 7
  }
}

run "encrypted" {
  command = plan

  variables {
    exchange_toml = "require_encryption = true\n${var.exchange_toml}"
  }
}

run "local_disks_are_not_declared_encrypted" {
  command = plan

  variables {
    node_disk     = "local"
    exchange_toml = "require_encryption = true\n${var.exchange_toml}"
  }

  expect_failures = [aws_s3_object.configuration]
}

run "declared" {
  command = plan

  variables {
    node_disk     = "local"
    exchange_toml = "require_encryption = true\nencrypted_volumes = [\"/var/lib/exchange\"]\n${var.exchange_toml}"
  }
}

run "spares_need_two_gateways" {
  command = plan

  variables {
    spares        = true
    gateway_count = 1
  }

  expect_failures = [var.spares]
}

run "eight_members_exceed_the_default_quota" {
  command = plan

  variables {
    access = { members = [for n in range(8) : "10.1.${n}.0/24"], operators = ["10.2.0.0/24"], monitoring = ["10.3.0.0/24"] }
  }

  expect_failures = [check.security_group_rules]
}

run "a_stated_quota_is_enforced" {
  command = plan

  variables {
    access                     = { outgoing = [for n in range(70) : "10.9.${n}.0/24"] }
    security_group_rules_quota = 70
  }

  expect_failures = [aws_security_group.role]
}

run "partitions_are_refused" {
  command = plan

  variables {
    exchange_toml = <<-END
      authority = "tls/ca.pem"
      tls_certificate = "tls/members.pem"
      [[partitions]]
    END
  }

  expect_failures = [var.exchange_toml]
}

run "two_zones_are_refused" {
  command = plan

  variables {
    subnets = [
      { zone = "us-east-1a", cidr = "10.77.0.0/26", route_table_id = "rtb-0123" },
      { zone = "us-east-1b", cidr = "10.77.0.64/26", route_table_id = "rtb-0123" },
    ]
  }

  expect_failures = [var.subnets]
}
