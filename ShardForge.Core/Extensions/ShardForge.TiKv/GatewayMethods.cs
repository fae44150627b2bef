using Google.Protobuf;
using Grpc.AspNetCore.Server.Model;
using Grpc.Core;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Protocol;
using ShardForge.TiKv.Store;

namespace ShardForge.TiKv;

/// <summary>Binds the methods of the .proto files to their code. gRPC answers any other method with <c>Unimplemented</c>.</summary>
internal sealed class GatewayMethods(ShardForgeTiKvOptions options) : IServiceMethodProvider<GatewayService>
{
    private const string StoreService = "tikvpb.Tikv", DriverService = "pdpb.PD";

    private static readonly string[] s_transactional =
    [
        "KvGet", "KvScan", "KvPrewrite", "KvPessimisticLock", "KVPessimisticRollback", "KvTxnHeartBeat", "KvCheckTxnStatus",
        "KvCheckSecondaryLocks", "KvCommit", "KvImport", "KvCleanup", "KvBatchGet", "KvBatchRollback", "KvScanLock", "KvResolveLock",
        "KvGC", "KvDeleteRange", "KvPrepareFlashbackToVersion", "KvFlashbackToVersion", "KvFlush", "KvBufferBatchGet", "Coprocessor",
        "MvccGetByKey", "MvccGetByStartTs", "BroadcastTxnStatus",
    ];

    /// <summary>Whether the application has mapped the gateway.</summary>
    public bool IsMapped { get; private set; }

    public void OnServiceMethodDiscovery(ServiceMethodProviderContext<GatewayService> context)
    {
        IsMapped = true;
        Raw(RawMethods.Get);
        Raw(RawMethods.BatchGet);
        Raw(RawMethods.GetKeyTtl);
        Raw(RawMethods.Scan);
        Raw(RawMethods.BatchScan);
        Raw(RawMethods.Checksum);
        Raw(RawMethods.Put);
        Raw(RawMethods.BatchPut);
        Raw(RawMethods.Delete);
        Raw(RawMethods.BatchDelete);
        Raw(RawMethods.DeleteRange);
        Raw(RawMethods.CompareAndSwap);
        Duplex<BatchCommandsRequest, BatchCommandsResponse>(StoreService, "BatchCommands",
            static (gateway, requests, responses, call) => gateway.RunBatchesAsync(requests, responses, call));
        foreach (string name in s_transactional)
        {
            Unary<Transactional, Refusal>(StoreService, name,
                static (_, _, _) => throw new RpcException(new Status(StatusCode.Unimplemented, CommandRunner.NoTransactions)));
        }

        Unary<ClusterRequest, GetMembersResponse>(DriverService, "GetMembers",
            static (gateway, _, call) => gateway.Driver.GetMembersAsync(call));
        Unary<ClusterRequest, GetClusterInfoResponse>(DriverService, "GetClusterInfo",
            static (gateway, _, _) => gateway.Driver.GetClusterInfoAsync());
        Unary<IdRequest, GetStoreResponse>(DriverService, "GetStore",
            static (gateway, request, call) => gateway.Driver.GetStoreAsync(request, call));
        Unary<ClusterRequest, GetAllStoresResponse>(DriverService, "GetAllStores",
            static (gateway, request, call) => gateway.Driver.GetAllStoresAsync(request, call));
        Unary<GetRegionRequest, GetRegionResponse>(DriverService, "GetRegion",
            static (gateway, request, call) => gateway.Driver.GetRegionAsync(request, isPrevious: false, call));
        Unary<GetRegionRequest, GetRegionResponse>(DriverService, "GetPrevRegion",
            static (gateway, request, call) => gateway.Driver.GetRegionAsync(request, isPrevious: true, call));
        Unary<IdRequest, GetRegionResponse>(DriverService, "GetRegionByID",
            static (gateway, request, call) => gateway.Driver.GetRegionByIdAsync(request, call));
        Unary<ScanRegionsRequest, ScanRegionsResponse>(DriverService, "ScanRegions",
            static (gateway, request, call) => gateway.Driver.ScanRegionsAsync(request, call));
        Unary<BatchScanRegionsRequest, BatchScanRegionsResponse>(DriverService, "BatchScanRegions",
            static (gateway, request, call) => gateway.Driver.BatchScanRegionsAsync(request, call));
        Duplex<QueryRegionRequest, QueryRegionResponse>(DriverService, "QueryRegion", static (gateway, requests, responses, call) =>
            gateway.AnswerEachAsync(requests, responses, call, request => gateway.Driver.QueryRegionAsync(request, call)));
        Duplex<TsoRequest, TsoResponse>(DriverService, "Tso", static (gateway, requests, responses, call) =>
            gateway.AnswerEachAsync(requests, responses, call, request => gateway.Driver.GetTimestampsAsync(request, call)));
        if (options.MapHealthService)
        {
            Unary<HealthCheckRequest, HealthCheckResponse>("grpc.health.v1.Health", "Check", static (gateway, request, _) =>
                request.Service is "" or StoreService or DriverService ? gateway.Driver.CheckHealthAsync()
                : throw new RpcException(new Status(StatusCode.NotFound, "There is no such service.")));
        }

        void Raw<TRequest, TResponse>(RawMethod<TRequest, TResponse> method)
            where TRequest : class, IRawRequest, IMessage<TRequest>, new()
            where TResponse : class, IRawResponse, IMessage<TResponse>, new() =>
            Unary<TRequest, TResponse>(StoreService, method.Name, (gateway, request, call) => gateway.RunAsync(method, request, call));

        void Unary<TRequest, TResponse>(string service, string name, UnaryServerMethod<GatewayService, TRequest, TResponse> run)
            where TRequest : class, IMessage<TRequest>, new()
            where TResponse : class, IMessage<TResponse>, new() =>
            context.AddUnaryMethod(Describe<TRequest, TResponse>(MethodType.Unary, service, name), [], run);

        void Duplex<TRequest, TResponse>(string service, string name, DuplexStreamingServerMethod<GatewayService, TRequest, TResponse> run)
            where TRequest : class, IMessage<TRequest>, new()
            where TResponse : class, IMessage<TResponse>, new() =>
            context.AddDuplexStreamingMethod(Describe<TRequest, TResponse>(MethodType.DuplexStreaming, service, name), [], run);
    }

    private static Method<TRequest, TResponse> Describe<TRequest, TResponse>(MethodType type, string service, string name)
        where TRequest : IMessage<TRequest>, new()
        where TResponse : IMessage<TResponse>, new() =>
        new(type, service, name, Marshalling.Create<TRequest>(), Marshalling.Create<TResponse>());
}
