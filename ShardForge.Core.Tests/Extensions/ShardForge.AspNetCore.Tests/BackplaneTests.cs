using System.Buffers;
using System.IO.Pipelines;
using System.Text.Json.Nodes;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.SignalR;
using Microsoft.AspNetCore.SignalR.Protocol;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Testing;

namespace ShardForge.Tests.AspNetCore;

/// <summary>Races and failures of SignalR's backplane, with two copies on a test cluster.</summary>
public sealed class BackplaneTests
{
    private static readonly TimeSpan s_hang = TimeSpan.FromMinutes(2);

    private ShardForgeTestCluster _cluster = null!;
    private ServiceProvider _first = null!, _second = null!;

    private HubLifetimeManager<Relay> First => _first.GetRequiredService<HubLifetimeManager<Relay>>();

    private HubLifetimeManager<Relay> Second => _second.GetRequiredService<HubLifetimeManager<Relay>>();

    [SetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync();
        (_first, _second) = (Copy(0), Copy(1));

        ServiceProvider Copy(int node) => new ServiceCollection().AddLogging().AddSingleton(_cluster[node]).AddSignalR()
            .AddShardForgeBackplane().Services.BuildServiceProvider();
    }

    [TearDown]
    public async Task StopAsync()
    {
        await _first.DisposeAsync();
        await _second.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Test]
    public async Task A_removal_from_a_group_is_not_undone_by_an_earlier_join_from_another_copy()
    {
        Client client = await Client.ConnectAsync(First);
        _cluster.Isolate(0);
        await Second.AddToGroupAsync(client.Id, "room");
        Task removal = First.RemoveFromGroupAsync(client.Id, "room");
        _cluster.Heal();
        await removal;

        await Second.SendGroupAsync("room", "secret", []);
        await Second.SendAllAsync("end", []);
        Assert.That(await client.ReadToEndAsync(), Is.Empty);
    }

    [Test]
    public async Task A_member_of_two_groups_gets_as_many_messages_as_without_a_backplane()
    {
        Assert.That(await SendAsync(First),
            Is.EqualTo(await SendAsync(new DefaultHubLifetimeManager<Relay>(NullLogger<DefaultHubLifetimeManager<Relay>>.Instance)))
                .And.Count.EqualTo(2));

        static async Task<List<string>> SendAsync(HubLifetimeManager<Relay> hub)
        {
            Client client = await Client.ConnectAsync(hub);
            await hub.AddToGroupAsync(client.Id, "a");
            await hub.AddToGroupAsync(client.Id, "b");
            await hub.SendGroupsAsync(["a", "b"], "both", []);
            await hub.SendAllAsync("end", []);
            return await client.ReadToEndAsync();
        }
    }

    [Test]
    public async Task The_copy_of_a_client_forgets_a_cancelled_call([Values] bool isOfCaller)
    {
        Client client = await Client.ConnectAsync(First);
        using CancellationTokenSource cancel = new();
        Task<int> call = (isOfCaller ? First : Second).InvokeConnectionAsync<int>(client.Id, "ask", [], cancel.Token);
        string id = (string)(await client.ReadAsync())["invocationId"]!;
        Assert.That(First.TryGetReturnType(id, out _), Is.True);

        await cancel.CancelAsync();
        await Assert.CatchAsync<OperationCanceledException>(() => call);
        await Copies.UntilAsync(() => Task.FromResult(!First.TryGetReturnType(id, out _)));
    }

    [Test]
    public async Task A_call_of_a_gone_client_fails_when_all_copies_have_denied_it([Values] bool othersHaveClients)
    {
        if (othersHaveClients)
            await Client.ConnectAsync(Second);
        Task<int> call = First.InvokeConnectionAsync<int>("gone", "ask", [], CancellationToken.None);
        Assert.That((await Assert.ThrowsAsync<IOException>(() => call))!.Message, Is.EqualTo("Connection 'gone' does not exist."));
    }

    [Test]
    public async Task A_call_reaches_the_client_of_a_copy_that_is_late()
    {
        await Client.ConnectAsync(Second);
        await using ServiceProvider third = new ServiceCollection().AddLogging().AddSingleton(_cluster[2]).AddSignalR()
            .AddShardForgeBackplane().Services.BuildServiceProvider();
        Client client = await Client.ConnectAsync(First);
        _cluster.Isolate(0);
        Task<int> call = third.GetRequiredService<HubLifetimeManager<Relay>>()
            .InvokeConnectionAsync<int>(client.Id, "ask", [], CancellationToken.None);
        await Copies.UntilAsync(async () => await _cluster[1].ScanStringsAsync("aspnetcore/signalr/")
            .AnyAsync(static each => each.Value.Contains("\"Kind\":11", StringComparison.Ordinal)));
        _cluster.Heal();

        string id = (string)(await client.ReadAsync())["invocationId"]!;
        await First.SetConnectionResultAsync(client.Id, CompletionMessage.WithResult(id, 7));
        Assert.That(await call, Is.EqualTo(7));
    }

    [Test]
    public async Task Sends_without_a_majority_fail_however_many_are_queued()
    {
        Client client = await Client.ConnectAsync(Second);
        Task[] sends = await QueueWithoutMajorityAsync(count: 50, bytes: 100_000);
        await Task.WhenAny(Task.WhenAll(sends)).WaitAsync(s_hang);
        Assert.That(sends.Select(static each => each.IsFaulted), Is.All.True);
        Assert.That(sends[^1].Exception!.InnerException, Is.TypeOf<IOException>());

        _cluster.Heal();
        await First.SendAllAsync("end", []);
        Assert.That(await client.ReadToEndAsync(), Has.None.EqualTo($"{sends.Length - 1}"));
    }

    [Test]
    public async Task A_send_is_refused_when_too_many_bytes_are_queued()
    {
        Task[] sends = await QueueWithoutMajorityAsync(count: 30, bytes: 4_000_000);
        Assert.That(sends[^1].Exception?.InnerException, Is.TypeOf<IOException>().With.Message.Contains("128 MiB"));
    }

    [Test]
    public async Task A_copy_without_a_majority_stops_however_many_sends_are_queued()
    {
        Task[] sends = await QueueWithoutMajorityAsync(count: 50, bytes: 100_000);
        await _first.DisposeAsync().AsTask().WaitAsync(s_hang);
        await Assert.ThrowsAsync<IOException>(() => sends[^1]);
    }

    [TestCase("red", "red", null, true)]
    [TestCase("red", "blue", null, false)]
    [TestCase("common red", "common blue", null, false)]
    [TestCase("red jobs", "jobs red", null, true)]
    [TestCase("red jobs", "red", "red", true)]
    public async Task Hosts_share_a_hub_only_if_they_have_the_same_databases(string first, string second, string? given, bool isShared)
    {
        await using Tenant one = new(_cluster[0], first, given), other = new(_cluster[1], second);
        Client client = await Client.ConnectAsync(other.Hub);
        await one.Hub.SendUserAsync("1", "private", []);
        await other.Hub.SendAllAsync("end", []);
        Assert.That(await client.ReadToEndAsync(), Has.Count.EqualTo(isShared ? 1 : 0));
    }

    private async Task<Task[]> QueueWithoutMajorityAsync(int count, int bytes)
    {
        await First.SendAllAsync("open", []);
        _cluster.Isolate(0);
        string text = new('x', bytes);
        return [.. Enumerable.Range(0, count).Select(each => First.SendAllAsync($"{each}", [text]))];
    }

    /// <summary>A connection of the user 1, whose messages the test reads.</summary>
    private sealed class Client
    {
        private readonly Pipe _output = new();

        public string Id { get; } = Guid.NewGuid().ToString();

        public static async Task<Client> ConnectAsync(HubLifetimeManager<Relay> hub)
        {
            Client client = new();
            Duplex transport = new(new Pipe().Reader, client._output.Writer);
            await hub.OnConnectedAsync(new HubConnectionContext(
                new DefaultConnectionContext(client.Id, transport, transport), new(), NullLoggerFactory.Instance)
            {
                Protocol = new JsonHubProtocol(),
                UserIdentifier = "1",
            });
            return client;
        }

        public async Task<JsonNode> ReadAsync()
        {
            const byte Separator = 0x1e;
            while (true)
            {
                ReadOnlySequence<byte> bytes = (await _output.Reader.ReadAsync().AsTask().WaitAsync(s_hang)).Buffer;
                if (bytes.PositionOf(Separator) is { } end)
                {
                    JsonNode message = JsonNode.Parse(bytes.Slice(0, end).ToArray())!;
                    _output.Reader.AdvanceTo(bytes.GetPosition(1, end));
                    return message;
                }

                _output.Reader.AdvanceTo(bytes.Start, bytes.End);
            }
        }

        /// <summary>Returns the methods that are called before <c>end</c>.</summary>
        public async Task<List<string>> ReadToEndAsync()
        {
            List<string> methods = [];
            while ((string)(await ReadAsync())["target"]! is not "end" and var method)
                methods.Add(method);
            return methods;
        }

        private sealed record Duplex(PipeReader Input, PipeWriter Output) : IDuplexPipe;
    }
}
