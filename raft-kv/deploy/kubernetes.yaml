# Three nodes, each in a zone and on a machine of its own if there are as many:
#   kv certs --cluster orders --node 1,2,3 --operator ann --directory certs \
#     --host kv-client,kv-client.default,kv-client.default.svc,kv-client.default.svc.cluster.local
#   kubectl create secret generic kv-certs $(ls certs/authority.pem certs/node-* | sed 's/^/--from-file=/')
#   kubectl create secret generic kv-token --from-literal=read-token="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply -f raft-kv/deploy/kubernetes.yaml
# One secret can replace the certificates, if clients may use plain HTTP. The probes stay as they are:
#   (umask 077; head -c 32 /dev/urandom | base64 > secret) && kubectl create secret generic kv-certs --from-file=secret
# Clients verify the name of the Service kv-client, so replace `default` with your namespace.
# More nodes join by themselves: put their certificates (--node 4,5, with the same --host) into the secret, and scale the
# set to 5. Before you scale it down, remove its last nodes: raftctl remove 5 (for hosts: raftctl hosts remove 5)
# Afterwards delete their claims, or a later pod starts on the data of a removed node: kubectl delete pvc data-kv-4
# Do not leave that to a retention policy of the set, which would erase all data at zero replicas.
apiVersion: v1
kind: Service
metadata: { name: kv }
spec:
  clusterIP: None # Each node has a name of its own.
  publishNotReadyAddresses: true # The nodes find each other before any of them can serve.
  selector: { app: kv }
  ports:
    - { name: raft, port: 7001 }
    - { name: http, port: 8001 }
---
# For clients: only the pods that are ready.
apiVersion: v1
kind: Service
metadata: { name: kv-client }
spec:
  selector: { app: kv }
  ports:
    - { name: http, port: 8001 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: kv }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: kv } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: kv }
spec:
  serviceName: kv
  replicas: 3
  podManagementPolicy: Parallel # A node is ready only when a majority runs.
  selector: { matchLabels: { app: kv } }
  template:
    metadata: { labels: { app: kv } }
    spec:
      terminationGracePeriodSeconds: 35 # Includes preStop.
      # With the container's context, this meets the Pod Security level `restricted`.
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway # DoNotSchedule enforces it, but starts no pod on machines without a zone.
          labelSelector: { matchLabels: { app: kv } }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: kv } }
      containers:
        - name: kv
          image: kv
          # An image without a tag would always be pulled, so one that was loaded into the cluster would not start.
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          # The node keeps serving until the Service has stopped sending it new connections.
          lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }
          env:
            - { name: CLUSTER, value: orders }
            - { name: NODES, value: kv-0.kv kv-1.kv kv-2.kv }
            - { name: OPERATORS, value: ann }
            # For Prometheus and the dashboard of each node.
            - { name: READ_TOKEN, valueFrom: { secretKeyRef: { name: kv-token, key: read-token, optional: true } } }
            # For changes in the dashboard: add --from-literal=token=... to kv-token.
            - { name: TOKEN, valueFrom: { secretKeyRef: { name: kv-token, key: token, optional: true } } }
            # For the application: add --from-literal=write-token=...
            - { name: WRITE_TOKEN, valueFrom: { secretKeyRef: { name: kv-token, key: write-token, optional: true } } }
            # Only for hosts. Check that your cluster copies this label from the machine to the pod.
            # - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
          ports:
            - { name: raft, containerPort: 7001 }
            - { name: http, containerPort: 8001 }
          # The whole state is in memory, so raise the request as it grows. A CPU limit would delay heartbeats.
          resources: { requests: { cpu: 500m, memory: 512Mi } }
          # /raft/readyz waits up to 3 s for a quorum, and the default timeout is 1 s.
          readinessProbe: { httpGet: { path: /raft/readyz, port: http, scheme: HTTPS }, timeoutSeconds: 5 }
          # A node answers when it has verified its log, which takes long if the log is large.
          startupProbe: { httpGet: { path: /raft/healthz, port: http, scheme: HTTPS }, timeoutSeconds: 5, failureThreshold: 360 }
          livenessProbe: { httpGet: { path: /raft/healthz, port: http, scheme: HTTPS }, timeoutSeconds: 5 }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: certs, mountPath: /certs, readOnly: true }
      volumes:
        - name: certs
          secret: { secretName: kv-certs, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
