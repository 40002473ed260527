output "configuration" {
  description = "The exchange.toml of all machines. It holds the hashes of the members' passwords."
  value       = local.configuration
  sensitive   = true
}

output "bucket" {
  description = "The bucket into whose folder tls/ the operator uploads certificates and keys."
  value       = aws_s3_bucket.files.id
}

output "machines" {
  description = "Address, zone, instance, IAM role and processes of each machine."
  value = { for name, machine in local.machines : name => {
    address     = machine.address
    zone        = machine.zone
    instance_id = aws_instance.machine[name].id
    iam_role    = aws_iam_role.machine[name].name
    processes   = machine.processes
  } }
}

output "addresses" {
  description = "The addresses of each key of [addresses], such as fix, ouch and web for the members."
  value       = local.addresses
}

output "security_group_ids" {
  description = "The security group of each role, for rules of your own."
  value       = { for role, group in aws_security_group.role : role => group.id }
}
