# Three storage nodes and any number of client nodes, all with the same image and settings. See docs/deploying.md.
# No pod starts until the Secret shop-tls has the certificate that encrypts the links between the nodes:
#   shardforge certificates tls shop
#   kubectl create secret generic shop-tls --from-file=tls/authority.pem --from-file=tls/shop.pem --from-file=tls/shop.key
apiVersion: v1
kind: ConfigMap
metadata: { name: shop }
data:
  ShardForge__DataDirectory: /data/shop
  ShardForge__PeerTls__CertificateFile: /tls/shop.pem
  ShardForge__PeerTls__KeyFile: /tls/shop.key
  ShardForge__PeerTls__TrustedRootsFile: /tls/authority.pem
---
apiVersion: v1
kind: Secret
metadata: { name: shop }
stringData:
  # Put a long random text here. No node starts while it is empty.
  ShardForge__ClusterSecret: ""
---
# The names of the storage nodes. They have to resolve before the pods are ready, because no node is ready alone.
apiVersion: v1
kind: Service
metadata: { name: shop }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: shop, role: storage }
  ports:
    - { name: peers, port: 7400 }
---
apiVersion: v1
kind: Service
metadata: { name: shop-http }
spec:
  selector: { app: shop }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: shop }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: shop, role: storage }
---
# A rollout ignores that budget, and with Parallel it deletes a pod while another is down. This policy makes it wait.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: shop-rollout }
spec:
  paramKind: { apiVersion: policy/v1, kind: PodDisruptionBudget }
  matchConstraints:
    objectSelector:
      matchLabels: { app: shop, role: storage }
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE] }
  matchConditions:
    - name: by-the-controller
      expression: >-
        request.userInfo.username in ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
    - name: of-a-running-pod     # also if it is not ready, as when it has lost its majority for a moment
      expression: >-
        !has(oldObject.metadata.deletionTimestamp) && has(oldObject.status.containerStatuses)
        && oldObject.status.containerStatuses.exists(c, has(c.state.running))
  validations:
    - expression: params.status.currentHealthy > params.status.desiredHealthy || params.status.desiredHealthy == 0
      message: A storage node is not ready, so the cluster may need this one.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: shop-rollout }
spec:
  policyName: shop-rollout
  paramRef: { name: shop, parameterNotFoundAction: Allow }     # the budget in the pod's namespace
  validationActions: [Deny]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: shop }
spec:
  serviceName: shop
  replicas: 3
  podManagementPolicy: Parallel     # no pod is ready alone, so they have to start together
  minReadySeconds: 10
  selector:
    matchLabels: { app: shop, role: storage }
  template:
    metadata:
      labels: { app: shop, role: storage }
    spec:
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: shop, role: storage }
      terminationGracePeriodSeconds: 90     # preStop, open requests, moves of replicas and the close
      securityContext: { runAsNonRoot: true, runAsUser: 1654, fsGroup: 1654, fsGroupChangePolicy: OnRootMismatch }
      containers:
        - name: shop
          image: shop
          imagePullPolicy: IfNotPresent
          envFrom:
            - configMapRef: { name: shop }
            - secretRef: { name: shop }
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - name: ShardForge__StorageNodes     # the dot at the end keeps a lookup inside the cluster
              value: >-
                shop-0.shop.$(POD_NAMESPACE).svc.cluster.local.:7400,
                shop-1.shop.$(POD_NAMESPACE).svc.cluster.local.:7400,
                shop-2.shop.$(POD_NAMESPACE).svc.cluster.local.:7400
          ports:
            - { name: http, containerPort: 8080 }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 1Gi }
          startupProbe: { httpGet: { path: /live, port: http }, periodSeconds: 2, failureThreshold: 300 }
          livenessProbe: { httpGet: { path: /live, port: http }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /ready, port: http }, periodSeconds: 2, timeoutSeconds: 2 }
          lifecycle: { preStop: { sleep: { seconds: 5 } } }     # until the service sends no more requests
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /tls, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: shop-tls, defaultMode: 288 } }     # 0440
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
# These pods are not in StorageNodes, so they are client nodes. Scale them freely.
apiVersion: apps/v1
kind: Deployment
metadata: { name: shop-web }
spec:
  replicas: 2
  selector:
    matchLabels: { app: shop, role: client }
  template:
    metadata:
      labels: { app: shop, role: client }
    spec:
      terminationGracePeriodSeconds: 90     # preStop, open requests, moves of replicas and the close
      securityContext: { runAsNonRoot: true, runAsUser: 1654, fsGroup: 1654, fsGroupChangePolicy: OnRootMismatch }
      containers:
        - name: shop
          image: shop
          imagePullPolicy: IfNotPresent
          envFrom:
            - configMapRef: { name: shop }
            - secretRef: { name: shop }
          env:
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - name: ShardForge__StorageNodes     # the dot at the end keeps a lookup inside the cluster
              value: >-
                shop-0.shop.$(POD_NAMESPACE).svc.cluster.local.:7400,
                shop-1.shop.$(POD_NAMESPACE).svc.cluster.local.:7400,
                shop-2.shop.$(POD_NAMESPACE).svc.cluster.local.:7400
          ports:
            - { name: http, containerPort: 8080 }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 1Gi }
          startupProbe: { httpGet: { path: /live, port: http }, periodSeconds: 2, failureThreshold: 300 }
          livenessProbe: { httpGet: { path: /live, port: http }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /ready, port: http }, periodSeconds: 2, timeoutSeconds: 2 }
          lifecycle: { preStop: { sleep: { seconds: 5 } } }     # until the service sends no more requests
          volumeMounts:
            - { name: tls, mountPath: /tls, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: shop-tls, defaultMode: 288 } }     # 0440
