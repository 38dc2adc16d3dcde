# The program also creates a bastion, runners and DNS records, each with its own settings.
config:
  prod:workers: 3
  bastion:location: fsn1
  bastion:serverType: cx23
  runners:location: hel1
  runners:workers: 4
  dns:apiHostname: k8s.example.com
  database:backup: {schedule: "0 2 * * *"}
  aws:region: eu-central-1
  kubernetes:enableServerSideApply: true
