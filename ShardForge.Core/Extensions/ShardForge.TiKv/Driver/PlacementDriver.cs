using Google.Protobuf;
using Grpc.Core;
using Microsoft.AspNetCore.Http;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Protocol;

namespace ShardForge.TiKv.Driver;

/// <summary>Answers the calls with which a client finds the members, stores and regions of a cluster, and checks their health.</summary>
internal sealed class PlacementDriver(
    ShardForgeCluster node, GatewayDirectory directory, ShardForgeTiKvOptions options, CallDeadline deadline, ScanSplits splits)
{
    /// <summary>Clients choose features by the version. TiKV had TTL and compare-and-swap in this one, and got API V2 later.</summary>
    private const string StoreVersion = "5.4.0";

    private const int LogicalBits = 18, TimestampsMax = 1024;

    private static readonly TimeSpan s_refreshLimit = TimeSpan.FromSeconds(5);

    public Task<HealthCheckResponse> CheckHealthAsync() => Task.FromResult(new HealthCheckResponse
    {
        Status = directory.CanServe(directory.GetStatus()) ? ServingStatus.Serving : ServingStatus.NotServing,
    });

    public async Task<GetMembersResponse> GetMembersAsync(ServerCallContext call)
    {
        View view = await LookAsync(header: null, call).ConfigureAwait(false);
        Member[] members = Array.ConvertAll(view.Gateways, member => new Member
        {
            Name = member.NodeId,
            MemberId = GatewayDirectory.IdOf(member),
            ClientUrls = { $"{UrlOf(member, call).Scheme}://{AddressOf(member, call)}" },
        });
        return new() { Header = view.Header, Members = { members }, Leader = members[0] };
    }

    public Task<GetClusterInfoResponse> GetClusterInfoAsync() =>
        Task.FromResult(new GetClusterInfoResponse { Header = Check(header: null), ServiceModes = { ServiceMode.PdSvcMode } });

    public async Task<GetStoreResponse> GetStoreAsync(IdRequest request, ServerCallContext call)
    {
        View view = await LookAsync(request.Header, call).ConfigureAwait(false);
        if (Array.Find(view.Gateways, IsWanted) is { } gateway)
            return new() { Header = view.Header, Store = StoreOf(gateway, call) };

        // The Go client gives a store up for good if the error has the words "invalid store ID" and "not found". That must not happen to
        // a member that is restarting.
        view.Header.Error = new()
        {
            Type = DriverErrorType.Unknown,
            Message = view.Status.Nodes.FirstOrDefault(IsWanted) is { } member ? $"Node {member.NodeId} has not reported a TiKV gateway."
                : $"{request.Id} is an invalid store ID: it was not found among the cluster's nodes.",
        };
        return new() { Header = view.Header };

        bool IsWanted(NodeStatus each) => GatewayDirectory.IdOf(each) == request.Id;
    }

    public async Task<GetAllStoresResponse> GetAllStoresAsync(ClusterRequest request, ServerCallContext call)
    {
        View view = await LookAsync(request.Header, call).ConfigureAwait(false);
        return new() { Header = view.Header, Stores = { view.Gateways.Select(member => StoreOf(member, call)) } };
    }

    /// <summary>Finds the region of a key, or the region before that one.</summary>
    public async Task<GetRegionResponse> GetRegionAsync(GetRegionRequest request, bool isPrevious, ServerCallContext call)
    {
        View view = await LookAsync(request.Header, call).ConfigureAwait(false);
        return view.Answer(view.Find(request.RegionKey, isPrevious));
    }

    public async Task<GetRegionResponse> GetRegionByIdAsync(IdRequest request, ServerCallContext call)
    {
        View view = await LookAsync(request.Header, call).ConfigureAwait(false);
        return view.Answer(Array.Find(view.Regions, region => region.Id == request.Id));
    }

    public async Task<QueryRegionResponse> QueryRegionAsync(QueryRegionRequest request, ServerCallContext call)
    {
        View view = await LookAsync(request.Header, call).ConfigureAwait(false);
        return new()
        {
            Header = view.Header,
            KeyIdMap = { request.Keys.Select(key => view.Find(key, isPrevious: false)!.Id) },
            PrevKeyIdMap = { request.PrevKeys.Select(key => view.Find(key, isPrevious: true)?.Id ?? 0) },
            RegionsById = { view.Scan(static _ => true, limit: 0).ToDictionary(static led => led.Region.Id) },
        };
    }

    public async Task<ScanRegionsResponse> ScanRegionsAsync(ScanRegionsRequest request, ServerCallContext call)
    {
        View view = await LookAsync(request.Header, call).ConfigureAwait(false);
        RegionWithLeader[] found = view.Scan(region => Regions.Overlaps(region, request.StartKey, request.EndKey), request.Limit);
        return new()
        {
            Header = view.Header,
            Regions = { found },
            RegionMetas = { found.Select(static led => led.Region) },
            Leaders = { found.Select(static led => led.Leader) },
        };
    }

    public async Task<BatchScanRegionsResponse> BatchScanRegionsAsync(BatchScanRegionsRequest request, ServerCallContext call)
    {
        View view = await LookAsync(request.Header, call).ConfigureAwait(false);
        RegionWithLeader[] found =
            view.Scan(region => request.Ranges.Any(range => Regions.Overlaps(region, range.StartKey, range.EndKey)), request.Limit);
        return new() { Header = view.Header, Regions = { found } };
    }

    /// <summary>Issues consecutive timestamps that are unique in the cluster, and later than all that were issued before.</summary>
    /// <remarks>
    /// Both systems have milliseconds and an 18-bit counter, but the cluster's oracle issues one timestamp at a time. So its counter is
    /// multiplied by 1,024, and each of its timestamps stands for that many. If the product does not fit, a later millisecond is awaited.
    /// </remarks>
    public async Task<TsoResponse> GetTimestampsAsync(TsoRequest request, ServerCallContext call)
    {
        ResponseHeader header = Check(request.Header);
        if (request.Count is 0 or > TimestampsMax)
            throw new RpcException(new Status(StatusCode.InvalidArgument, "The number of timestamps must be from 1 to 1,024."));
        try
        {
            while (true)
            {
                ulong taken = (await node.GetFeedPositionAsync(call.CancellationToken).ConfigureAwait(false)).Timestamp.Value;
                long logical = ((long)(taken % (1 << LogicalBits)) * TimestampsMax) + request.Count - 1;
                TsoTimestamp last = new() { Physical = (long)(taken >> LogicalBits), Logical = logical };
                if (logical < 1 << LogicalBits)
                    return new() { Header = header, Count = request.Count, Timestamp = last };
                await Task.Delay(1, call.CancellationToken).ConfigureAwait(false);
            }
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, error.Message));
        }
    }

    private ResponseHeader Check(RequestHeader? header)
    {
        ulong id = directory.ClusterId;
        if (id == 0)
            throw Unavailable();
        return header is null || header.ClusterId == 0 || header.ClusterId == id ? new() { ClusterId = id }
            : throw new RpcException(new Status(StatusCode.FailedPrecondition, $"This is cluster {id}, not cluster {header.ClusterId}."));
    }

    private async ValueTask<View> LookAsync(RequestHeader? header, ServerCallContext call)
    {
        ResponseHeader answer = Check(header);
        using CallDeadline.Patience patience = deadline.EndEarlier(call, s_refreshLimit);
        ClusterStatus? status = await directory.GetFreshStatusAsync(patience.Token).ConfigureAwait(false);
        NodeStatus own = status?.Nodes.Concat(status.ClientNodes).FirstOrDefault(static member => member.IsLocal) ?? throw Unavailable();
        NodeStatus[] gateways = [own, .. GatewayDirectory.OthersOf(status)];
        Region[] regions = Regions.List(call.GetHttpContext().Request.Headers.UserAgent.ToString(),
            Array.ConvertAll(gateways, GatewayDirectory.PeerOf), splits);
        return new View(answer, status, gateways, regions, GatewayDirectory.PeerOf(directory.FindRedirect(status) ?? own));
    }

    private RpcException Unavailable() =>
        new(new Status(StatusCode.Unavailable, $"Node {node.NodeId} has stopped, or is not a member of a formed cluster."));

    private StoreInfo StoreOf(NodeStatus member, ServerCallContext call) => new()
    {
        Id = GatewayDirectory.IdOf(member),
        Address = AddressOf(member, call),
        Version = StoreVersion,
        NodeState = NodeState.Serving,
    };

    private string AddressOf(NodeStatus member, ServerCallContext call) =>
        UrlOf(member, call).GetComponents(UriComponents.HostAndPort, UriFormat.Unescaped);

    /// <summary>This node names itself as the client has named it, which also works through a forwarded port.</summary>
    private Uri UrlOf(NodeStatus member, ServerCallContext call)
    {
        if (!member.IsLocal)
            return GatewayDirectory.UrlOf(member);
        HttpRequest request = call.GetHttpContext().Request;
        int port = request.Host.Port ?? request.HttpContext.Connection.LocalPort;
        return options.AdvertisedUrl ?? new UriBuilder(request.Scheme, request.Host.Host, port).Uri;
    }

    /// <summary>The cluster as one client is shown it. The first gateway is this node's, and all regions have the same leader.</summary>
    private sealed record View(ResponseHeader Header, ClusterStatus Status, NodeStatus[] Gateways, Region[] Regions, Peer Leader)
    {
        public Region? Find(ByteString key, bool isPrevious) => Regions.ElementAtOrDefault(
            Array.FindLastIndex(Regions, region => region.StartKey.Span.SequenceCompareTo(key.Span) <= 0) - (isPrevious ? 1 : 0));

        public GetRegionResponse Answer(Region? region) =>
            new() { Header = Header, Region = region, Leader = region is null ? null : Leader };

        public RegionWithLeader[] Scan(Func<Region, bool> isWanted, int limit) =>
        [
            .. Regions.Where(isWanted).Take(limit > 0 ? limit : int.MaxValue)
                .Select(region => new RegionWithLeader { Region = region, Leader = Leader }),
        ];
    }
}
