using System.Globalization;
using ShardForge.Testing;
using ShardForge.TiKv.Protocol;
using static ShardForge.Tests.TiKv.RawClient;
using static ShardForge.Tests.TiKv.Waits;

namespace ShardForge.Tests.TiKv;

/// <summary>Three nodes with a gateway each, of which one fails.</summary>
public sealed class FailoverTests
{
    private static readonly TimeSpan s_operationTimeout = TimeSpan.FromSeconds(1);

    private ShardForgeTestCluster _cluster = null!;
    private GatewayHost[] _hosts = [];

    [SetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            ShardCount = 2,
            Durable = false,
            OperationTimeout = s_operationTimeout,
            ElectionTimeout = TimeSpan.FromMilliseconds(300),
            ReadyTimeout = Limit,
        });
        _hosts = await Task.WhenAll(Enumerable.Range(0, 3).Select(node => new GatewayHost { SharedNode = _cluster[node] }.StartAsync()));
        foreach (GatewayHost host in _hosts)
        {
            using Connection connection = new(host.Url);
            await UntilAsync(async () => (await connection.Driver.GetMembersAsync(new())).Members.Count == 3, "all gateways are known");
        }
    }

    [TearDown]
    public async Task StopAsync()
    {
        foreach (GatewayHost host in _hosts)
            await host.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Test]
    public async Task Every_node_knows_all_gateways_without_storing_a_key()
    {
        string[] urls = Array.ConvertAll(_hosts, static host => host.Url);
        HashSet<ulong> clusterIds = [];
        foreach (GatewayHost host in _hosts)
        {
            using Connection connection = new(host.Url);
            GetMembersResponse answer = await connection.Driver.GetMembersAsync(new());
            clusterIds.Add(answer.Header.ClusterId);
            Assert.That(answer.Members.SelectMany(static member => member.ClientUrls), Is.EquivalentTo(urls));
            Assert.That((await connection.Driver.GetAllStoresAsync(new())).Stores.Select(static store => $"http://{store.Address}"),
                Is.EquivalentTo(urls));
            Assert.That((await host.Node.Admin.GetStatusAsync()).Nodes.Select(static node => node.Gateways["TiKV"]), Is.EquivalentTo(urls));
        }

        Assert.That(clusterIds, Has.Count.EqualTo(1));
        using RawClient client = await ConnectAsync(Language.Go, urls[0]);
        Assert.That(await client.ScanAsync("", "", 10), Is.Empty);
    }

    [Test]
    public async Task A_member_whose_gateway_has_stopped_is_not_reported_as_removed()
    {
        using Connection connection = new(_hosts[0].Url);
        ulong id = (await connection.Driver.GetAllStoresAsync(new())).Stores.Single(store => $"http://{store.Address}" == _hosts[1].Url).Id;
        await _hosts[1].StopAsync(dropsConnections: true);
        await UntilAsync(async () => (await connection.Driver.GetMembersAsync(new())).Members.Count == 2, "the gateway is withdrawn");
        Assert.That((await connection.Driver.GetStoreAsync(new() { Id = id })).Header.Error.Message, Does.Not.Contain("invalid store ID"));
    }

    [Test]
    public async Task A_client_that_was_given_one_address_survives_the_loss_of_its_node(
        [Values] Language language, [Values] bool isPartition)
    {
        using RawClient client = await ConnectAsync(language, _hosts[0].Url);
        await PutAsync("before");
        int lost = Array.FindIndex(_hosts, host => host.Url == client.LastUrl);
        if (isPartition)
        {
            _cluster.Partition([lost]);
            using Connection cutOff = new(_hosts[lost].Url);
            await UntilAsync(async () => !await cutOff.IsServingAsync(), "the node knows that it is cut off");
            Assert.That((await cutOff.Driver.GetMembersAsync(new())).Members, Has.Count.EqualTo(3));
        }
        else
        {
            await _cluster.KillAsync(lost);
            await _hosts[lost].StopAsync(dropsConnections: true);
        }

        Assert.That(await client.GetAsync("before"), Is.EqualTo("v"));
        await PutAsync("after");
        Assert.That(client.LastUrl, Is.Not.EqualTo(_hosts[lost].Url));
        Assert.That(await client.ScanAsync("a", "z", 10), Is.EqualTo(new[] { "after=v", "before=v" }));

        Task PutAsync(string key) => UntilAsync(() => IsKnownAsync(client.PutAsync(key, "v")), "the put is acknowledged");
    }

    [Test]
    public async Task A_swap_whose_answer_from_the_leader_is_lost_is_never_reported_as_a_mismatch()
    {
        int leader = -1;
        await UntilAsync(() => (leader = _cluster.LeaderOf("k")) >= 0, "the key has a leader");
        int gateway = (leader + 1) % 3;
        using Connection connection = new(_hosts[gateway].Url);
        using RawClient reader = await ConnectAsync(Language.Go, _hosts[leader].Url);
        await connection.Store.RawGetAsync(new() { Key = Bytes("k") });
        _cluster.BlockLink(leader, gateway);
        Task<RawCasResponse> swap =
            connection.Store.RawCompareAndSwapAsync(new() { Key = Bytes("k"), PreviousNotExist = true, Value = Bytes("v") }).ResponseAsync;

        // The pause lets the write time out, so that the gateway has to find out what became of it. The assertions hold without it.
        await Task.Delay(2 * s_operationTimeout);
        _cluster.Heal();
        RawCasResponse answer = await swap.WaitAsync(Limit);
        string? value = await reader.GetAsync("k");
        TestContext.Out.WriteLine($"The answer was {answer}, and the value is {value ?? "absent"}.");
        if (answer.Error.Length == 0)
            Assert.That((answer.Succeed, answer.RegionError is null), Is.EqualTo(value is null ? (false, false) : (true, true)));
    }

    [Test]
    public async Task A_counter_counts_every_acknowledged_swap_once_while_nodes_fail()
    {
        int acknowledged = 0, unknown = 0;
        using CancellationTokenSource done = new();
        RawClient[] clients = await Task.WhenAll(Enumerable.Range(0, 6).Select(n => ConnectAsync((Language)(n / 2), _hosts[n % 3].Url)));
        Task counting = Task.WhenAll(clients.Select(CountAsync));
        await ProgressAsync();
        _cluster.Partition([0]);
        await ProgressAsync();
        _cluster.Heal();
        await ProgressAsync();
        await _cluster.KillAsync(1);
        await ProgressAsync();
        await done.CancelAsync();
        await counting.WaitAsync(Limit);
        int count = int.Parse((await clients[0].GetAsync("n"))!, CultureInfo.InvariantCulture);
        Array.ForEach(clients, static client => client.Dispose());
        Assert.That(count, Is.InRange(acknowledged, acknowledged + unknown), $"seed {_cluster.Seed}");

        Task ProgressAsync()
        {
            int goal = acknowledged + 20;
            return UntilAsync(() => counting.IsCompleted || acknowledged >= goal, "twenty more swaps are acknowledged");
        }

        async Task CountAsync(RawClient client)
        {
            for (string? seen = null; !done.IsCancellationRequested;)
            {
                string next = $"{int.Parse(seen ?? "0", CultureInfo.InvariantCulture) + 1}";
                Task<(bool Succeeded, string? Previous)> swap = client.SwapAsync("n", seen, next);
                if (!await IsKnownAsync(swap))
                {
                    Interlocked.Increment(ref unknown);
                    continue;
                }

                (bool succeeded, string? previous) = await swap;
                Interlocked.Add(ref acknowledged, succeeded ? 1 : 0);
                seen = succeeded ? next : previous;
            }
        }
    }

    /// <summary>Returns false if the client has passed an error to its caller, who must assume that the write may have happened.</summary>
    private static async Task<bool> IsKnownAsync(Task write)
    {
        try
        {
            await write;
            return true;
        }
        catch (ClientException)
        {
            return false;
        }
    }
}
