# Everything is encrypted and backed up. Nodes reach the internet on a few ports, or by a proxy.
config:
  prod:cilium: {encryption: wireguard}
  prod:addons:
    cloudController: true
    csi: {encryptedStorageClass: true, defaultStorageClass: hcloud-volumes-encrypted}
  prod:firewall:
    rules:
      - {direction: out, protocol: tcp, port: "443", destinationCidrs: [0.0.0.0/0, "::/0"]}
      - {direction: out, protocol: udp, port: "53", destinationCidrs: [185.12.64.0/30]}
      - {direction: out, protocol: udp, port: "123", destinationCidrs: [0.0.0.0/0]}
      - {direction: out, protocol: tcp, port: "4460", destinationCidrs: [0.0.0.0/0]}
  prod:backup:
    schedule: 15 */6 * * *
    bucket:
      endpoint: https://hel1.your-objectstorage.com
      bucket: etcd-prod
      accessKey: example-access-key
      secretKey: {secure: ciphertext}
      agePublicKey: age15qkdd748hlggcftztn2jwsrhpsnt8trkvgtrved4glatg2v6av7qu4hxjg
  prod:talos:
    diskEncryption: true
    patches:
      all:
        - machine:
            env:
              https_proxy: http://10.0.2.3:3128
              no_proxy: localhost,127.0.0.1,10.0.0.0/8,169.254.169.254,.svc,.cluster.local
