using System.Collections.Concurrent;
using Google.Protobuf;
using Grpc.Core;
using ShardForge.TiKv.Protocol;

namespace ShardForge.Tests.TiKv;

/// <summary>An error that an official client would pass to its caller.</summary>
public sealed class ClientException(string message) : Exception(message);

/// <summary>Starts, finds regions, retries and fails over as the source of an official client does. One caller uses it at a time.</summary>
/// <remarks>
/// It follows tikv/client-go b75f6ef with the client of tikv/pd, tikv/client-rust e53837d and tikv/client-java c12047a. Unlike them, it
/// sets no deadlines and retries for minutes, so that a slow machine fails no test.
/// </remarks>
internal sealed class ClusterClient(Language language) : IDisposable
{
    private readonly ConcurrentDictionary<string, Connection> _connections = new(StringComparer.Ordinal);
    private readonly Dictionary<ulong, string> _stores = [];
    private readonly List<RegionWithLeader> _regions = [];
    private string[] _members = [];
    private string _leader = "";
    private RequestHeader _header = new();

    public Language Language => language;

    /// <summary>The store that gave the last answer.</summary>
    public string LastStore { get; private set; } = "";

    private PD.PDClient Driver => To(_leader).Driver;

    public async Task StartAsync(string seed)
    {
        _members = [seed];
        await UpdateMembersAsync();
        if (language == Language.Go)
            Assert.That((await Driver.GetClusterInfoAsync(new())).ServiceModes, Is.EqualTo(new[] { ServiceMode.PdSvcMode }));
        if (language == Language.Rust)
            await UpdateMembersAsync();
        if (language != Language.Java)
        {
            // These clients open the stream and never use it. It ends with the connection.
            _ = Driver.Tso();
            return;
        }

        foreach (StoreInfo store in (await Driver.GetAllStoresAsync(new() { Header = _header })).Stores)
            await FindStoreAsync(store.Id);
        foreach (RegionWithLeader led in (await Driver.ScanRegionsAsync(new() { Header = _header, Limit = 1000 })).Regions)
            _regions.Add(new() { Region = led.Region, Leader = led.Region.Peers[0] });
    }

    /// <summary>Sends a request to the leader of a key's region, until it gets an answer that the client does not retry.</summary>
    public async Task<(T Response, Region Region)> SendAsync<T>(ByteString key, Func<Connection, RequestContext, Task<T>> send)
        where T : IMessage
    {
        using CancellationTokenSource limit = new(Waits.Limit);
        for (bool wasSent = false; ; await Task.Delay(20, limit.Token))
        {
            RegionWithLeader? led = null;
            try
            {
                led = await LocateAsync(key);
                RequestContext context = new() { RegionId = led.Region.Id, ApiVersion = ApiVersion.V1 };
                if (language == Language.Go)
                    (context.IsRetryRequest, context.ClusterId) = (wasSent, _header.ClusterId);
                LastStore = await FindStoreAsync(led.Leader.StoreId);
                wasSent = true;
                T response = await send(To(LastStore), context);
                if (await AcceptAsync(response, led))
                    return (response, led.Region);
            }
            catch (RpcException error) when (error.StatusCode != StatusCode.InvalidArgument)
            {
                await (led is null ? UpdateMembersAsync() : FailOverAsync(led));
            }
        }
    }

    public void Dispose()
    {
        foreach (Connection connection in _connections.Values)
            connection.Dispose();
    }

    private Connection To(string address) => _connections.GetOrAdd(address,
        static (url, language) => new(url.Contains("://", StringComparison.Ordinal) ? url : $"http://{url}", language), language);

    private async Task<bool> AcceptAsync(IMessage response, RegionWithLeader led)
    {
        RegionError? region = (RegionError?)response.Descriptor.FindFieldByName("region_error").Accessor.GetValue(response);
        string text = (string?)response.Descriptor.FindFieldByName("error")?.Accessor.GetValue(response) ?? "";

        // Rust looks at the error text first and Go last. Java retries after it.
        if (text.Length > 0 && (language == Language.Rust || (language == Language.Go && region is null)))
            throw new ClientException(text);
        if (region is null)
            return text.Length == 0;
        if (region.RaftEntryTooLarge is not null || (region.ServerIsBusy is not null && language == Language.Rust))
            throw new ClientException(region.Message);
        if (region.NotLeader?.Leader is { } leader)
            led.Leader = leader;
        else if (region.NotLeader is not null && language == Language.Go)
            await FailOverAsync(led);
        else if (region.NotLeader is not null)
            _regions.Remove(led);
        return false;
    }

    /// <summary>Go and Java first try the region's other peers. Rust asks the placement driver again.</summary>
    private async Task FailOverAsync(RegionWithLeader led)
    {
        foreach (Peer peer in led.Region.Peers.Where(peer => language != Language.Rust && peer.Id != led.Leader.Id))
        {
            if (_stores.TryGetValue(peer.StoreId, out string? address) && await To(address).IsServingAsync())
            {
                led.Leader = peer;
                return;
            }
        }

        _regions.Remove(led);
        _stores.Remove(led.Leader.StoreId);
    }

    private async Task<RegionWithLeader> LocateAsync(ByteString key)
    {
        if (_regions.Find(led => led.Region.StartKey.Span.SequenceCompareTo(key.Span) <= 0
            && (led.Region.EndKey.IsEmpty || key.Span.SequenceCompareTo(led.Region.EndKey.Span) < 0)) is { } cached)
            return cached;
        RegionWithLeader found;
        if (language == Language.Go)
        {
            using AsyncDuplexStreamingCall<QueryRegionRequest, QueryRegionResponse> query = Driver.QueryRegion();
            await query.RequestStream.WriteAsync(new() { Header = _header, Keys = { key } });
            await query.ResponseStream.MoveNext();
            found = query.ResponseStream.Current.RegionsById[query.ResponseStream.Current.KeyIdMap[0]];
        }
        else
        {
            GetRegionResponse answer = await Driver.GetRegionAsync(new() { Header = _header, RegionKey = key });
            found = new() { Region = answer.Region, Leader = answer.Leader };
        }

        foreach (Peer peer in found.Region.Peers.Where(_ => language != Language.Rust))
            await FindStoreAsync(peer.StoreId);
        _regions.Add(found);
        return found;
    }

    private async Task<string> FindStoreAsync(ulong id)
    {
        if (_stores.TryGetValue(id, out string? known))
            return known;
        GetStoreResponse answer = await Driver.GetStoreAsync(new() { Header = _header, Id = id });
        return _stores[id] = answer.Header.Error is { } error ? throw new RpcException(new Status(StatusCode.Unknown, error.Message))
            : answer.Store.Address;
    }

    /// <summary>Replaces the list of members with that of the first one that answers. Rust asks its last leader last.</summary>
    private async Task UpdateMembersAsync()
    {
        foreach (string url in _members.OrderBy(url => language == Language.Rust && url == _leader))
        {
            try
            {
                GetMembersResponse answer = await To(url).Driver.GetMembersAsync(new());
                Assert.That(answer.Header.ClusterId, _header.ClusterId == 0 ? Is.Not.Zero : Is.EqualTo(_header.ClusterId));
                Assert.That(answer.Leader.MemberId, Is.Not.Zero);
                (_header, _leader) = (new() { ClusterId = answer.Header.ClusterId }, answer.Leader.ClientUrls[0]);
                _members = [.. answer.Members.SelectMany(static member => member.ClientUrls)];
                return;
            }
            catch (RpcException)
            {
                // The next member is asked.
            }
        }
    }
}
