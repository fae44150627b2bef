using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using System.Globalization;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.TiKv.Protocol;
using static ShardForge.Tests.TiKv.RawClient;
using static ShardForge.Tests.TiKv.Waits;

namespace ShardForge.Tests.TiKv;

/// <summary>Single calls to the gateway of one node.</summary>
public sealed class ProtocolTests
{
    private GatewayHost _host = null!;
    private Connection _connection = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _host = await new GatewayHost().StartAsync();
        _connection = new Connection(_host.Url);
    }

    [TearDown]
    public async Task StopAsync()
    {
        _connection.Dispose();
        await _host.DisposeAsync();
    }

    [Test]
    public async Task Every_way_to_ask_for_a_region_finds_the_same_one()
    {
        PD.PDClient driver = _connection.Driver;
        GetRegionResponse found = await driver.GetRegionAsync(new() { RegionKey = Bytes("k") });
        Assert.That(found.Region.StartKey.IsEmpty && found.Region.EndKey.IsEmpty);
        Assert.That(found.Region.Peers, Is.EqualTo(new[] { found.Leader }));
        Assert.That(await driver.GetRegionByIDAsync(new() { Id = found.Region.Id }), Is.EqualTo(found));
        Assert.That((await driver.GetRegionByIDAsync(new() { Id = 99 })).Region, Is.Null);
        Assert.That((await driver.GetPrevRegionAsync(new() { RegionKey = Bytes("k") })).Region, Is.Null);
        RegionWithLeader[] all = [new() { Region = found.Region, Leader = found.Leader }];
        Assert.That((await driver.ScanRegionsAsync(new() { StartKey = Bytes("k") })).Regions, Is.EqualTo(all));
        Assert.That((await driver.BatchScanRegionsAsync(new() { Ranges = { new RawRange(), new RawRange() } })).Regions, Is.EqualTo(all));

        StoreInfo store = (await driver.GetStoreAsync(new() { Id = found.Leader.StoreId })).Store;
        Assert.That($"http://{store.Address}", Is.EqualTo(_host.Url));
        Assert.That((await driver.GetAllStoresAsync(new())).Stores, Is.EqualTo(new[] { store }));
        Assert.That((await driver.GetStoreAsync(new() { Id = 4 })).Header.Error.Message, Does.Match("invalid store ID.*not found"));
        Assert.That(await _connection.IsServingAsync());
    }

    [Test]
    public async Task A_request_for_another_cluster_or_API_version_writes_nothing()
    {
        Status status = await StatusOfAsync(_connection.Driver.GetRegionAsync(new() { Header = new() { ClusterId = 2 } }));
        Assert.That(status.StatusCode, Is.EqualTo(StatusCode.FailedPrecondition));
        Assert.That((await _connection.Store.RawPutAsync(new() { Context = new() { ClusterId = 2 } })).RegionError.NotLeader, Is.Not.Null);
        WriteResponse newer = await _connection.Store.RawPutAsync(new() { Context = new() { ApiVersion = ApiVersion.V2 } });
        Assert.That(newer.Error, Does.Contain("V1"));
        Assert.That(await _host.Node.GetAsync(""), Is.Null);
    }

    [Test]
    public async Task Batches_of_timestamps_do_not_overlap()
    {
        using AsyncDuplexStreamingCall<TsoRequest, TsoResponse> oracle = _connection.Driver.Tso();
        long last = 0;
        foreach (uint count in new uint[] { 1, 1024, 1, 7, 1024, 1024, 1 })
        {
            await oracle.RequestStream.WriteAsync(new() { Count = count });
            Assert.That(await oracle.ResponseStream.MoveNext());
            TsoTimestamp issued = oracle.ResponseStream.Current.Timestamp;
            Assert.That(oracle.ResponseStream.Current.Count, Is.EqualTo(count));
            Assert.That(issued.Logical, Is.InRange(count - 1L, (1L << 18) - 1));
            Assert.That((issued.Physical << 18) + issued.Logical - count, Is.AtLeast(last));
            last = (issued.Physical << 18) + issued.Logical;
        }
    }

    [Test]
    public async Task Transactional_requests_get_an_error_that_says_so_and_the_stream_goes_on()
    {
        Status status = await StatusOfAsync(_connection.CallAsync("KvPrewrite", [0x1A, 1, 7]));
        Assert.That(status.StatusCode, Is.EqualTo(StatusCode.Unimplemented));
        Assert.That(status.Detail, Does.Contain("Transactional"));

        BatchConnection stream = _connection.Batches;
        Assert.That((await stream.RunAsync(new() { Prewrite = new() })).Prewrite.Error.Abort, Is.EqualTo(status.Detail));
        Assert.That((await stream.RunAsync(new() { Scan = new() })).Scan.Error.Abort, Is.EqualTo(status.Detail));
        Assert.That((await stream.RunAsync(new())).CmdCase, Is.EqualTo(BatchedResponse.CmdOneofCase.None));
        Assert.That((await stream.RunAsync(new() { Empty = new() { TestId = 7 } })).Empty.TestId, Is.EqualTo(7));
    }

    [Test]
    public async Task The_checksum_is_the_xor_of_the_crc_of_each_pair()
    {
        // This is the check value of CRC-64/XZ for "123456789".
        await _host.Node.PutAsync("1234", "56789");
        RawChecksumResponse sum = await _connection.Store.RawChecksumAsync(new() { Ranges = { new RawRange() } });
        Assert.That((sum.Checksum, sum.TotalKvs, sum.TotalBytes), Is.EqualTo((0x995DC9BBDF1939FAUL, 1UL, 9UL)));
        await _host.Node.PutAsync("12", "3456789");
        await _host.Node.PutAsync("2", "outside");
        sum = await _connection.Store.RawChecksumAsync(new() { Ranges = { new RawRange { EndKey = Bytes("2") } } });
        Assert.That((sum.Checksum, sum.TotalKvs, sum.TotalBytes), Is.EqualTo((0UL, 2UL, 18UL)));
    }

    [Test]
    public async Task A_value_expires()
    {
        await _connection.Store.RawBatchPutAsync(new() { Pairs = { new KvPair { Key = Bytes("k") } }, Ttl = 1 });
        await UntilAsync(async () => (await _connection.Store.RawGetAsync(new() { Key = Bytes("k") })).NotFound, "the value has expired");
        Assert.That((await _connection.Store.RawGetKeyTTLAsync(new() { Key = Bytes("k") })).NotFound);
    }

    [Test]
    public async Task A_repeated_swap_is_not_told_that_it_failed()
    {
        RawCasRequest swap = new() { Context = new() { IsRetryRequest = true }, PreviousNotExist = true, Value = Bytes("mine") };
        Assert.That((await _connection.Store.RawCompareAndSwapAsync(swap)).Succeed);
        RawCasResponse again = await _connection.Store.RawCompareAndSwapAsync(swap);
        Assert.That(again.Error, Does.StartWith("The outcome is unknown."));
        Assert.That(again.RegionError, Is.Null);
    }

    [TestCase(Language.Rust)]
    [TestCase(Language.Java)]
    public async Task A_swap_that_waits_too_long_is_answered_before_the_client_would_repeat_it(Language language)
    {
        await using ShardForgeTransaction blocker = await _host.Node.BeginTransactionAsync(new() { Timeout = TimeSpan.FromMinutes(5) });
        await blocker.GetForUpdateAsync("k"u8.ToArray());
        using Connection connection = new(_host.Url, language);
        AsyncUnaryCall<RawCasResponse> swap = null!;

        // On a busy machine the answer can miss the deadline all the same.
        await UntilAsync(async () =>
        {
            swap = connection.Store.RawCompareAndSwapAsync(
                new() { Key = Bytes("k"), PreviousNotExist = true }, deadline: DateTime.UtcNow.AddSeconds(1));
            return (await StatusOfAsync(swap)).StatusCode == StatusCode.OK;
        }, "an answer comes in time");
        RawCasResponse answer = await swap;
        Assert.That(answer.Error, Does.StartWith("The outcome is unknown."));
        Assert.That(answer.RegionError?.RaftEntryTooLarge, language == Language.Java ? Is.Not.Null : Is.Null);
    }

    [TestCase("10S", 8)]
    [TestCase("5000m", 4)]
    [TestCase("20000000u", 16)]
    [TestCase("1M", 20)]
    [TestCase("99999999H", 20)]
    [TestCase("soon", 20)]
    public async Task The_time_for_a_swap_is_counted_on_the_clock_of_the_application(string timeout, int seconds)
    {
        StoppedTime time = new();
        await using GatewayHost host =
            await new GatewayHost { SharedNode = _host.Node, AddServices = services => services.AddSingleton<TimeProvider>(time) }
                .StartAsync();
        using Connection connection = new(host.Url, headers: ("grpc-timeout", timeout));

        // The web server enforces the deadline in real time, which a stalled machine can exceed before the swap starts.
        await UntilAsync(async () =>
        {
            await StatusOfAsync(connection.Store.RawCompareAndSwapAsync(new() { Key = Bytes("k"), PreviousNotExist = true }));
            return time.Timers.Contains(TimeSpan.FromSeconds(seconds));
        }, "the wait is limited");
    }

    [Test]
    public async Task Contended_swaps_each_succeed_exactly_once()
    {
        const int Callers = 24, Swaps = 5;
        ConcurrentBag<int> written = [];
        await Task.WhenAll(Enumerable.Range(0, Callers).Select(async _ =>
        {
            for (int done = 0, seen = 0; done < Swaps;)
            {
                RawCasResponse answer = await _connection.Store.RawCompareAndSwapAsync(new()
                { Key = Bytes("n"), PreviousNotExist = seen == 0, PreviousValue = Bytes($"{seen}"), Value = Bytes($"{seen + 1}") });
                Assert.That(answer is { Error: "", RegionError: null }, $"{answer}");
                seen = answer.Succeed ? seen + 1 : int.Parse(answer.PreviousValue.Span, CultureInfo.InvariantCulture);
                if (!answer.Succeed)
                    continue;
                written.Add(seen);
                done++;
            }
        })).WaitAsync(Limit);
        Assert.That(written, Is.EquivalentTo(Enumerable.Range(1, Callers * Swaps)));
    }

    [Test]
    public async Task Commands_are_counted_with_their_failures()
    {
        ConcurrentQueue<string> counted = new();
        using MeterListener listener = _host.Measure("shardforge.tikv.commands", (_, tags) => counted.Enqueue(string.Join(' ', tags)));
        await _connection.Store.RawPutAsync(new());
        await _connection.Batches.RunAsync(new() { RawGet = new() { Cf = "lock" } });
        Assert.That(counted, Is.EqualTo(new[]
        {
            "[shardforge.node, node-1] [db.operation.name, RawPut]",
            "[shardforge.node, node-1] [db.operation.name, RawGet] [error.type, Unsupported]",
        }));
    }

    [Test]
    public async Task The_application_stops_although_clients_keep_their_streams_open()
    {
        using AsyncDuplexStreamingCall<TsoRequest, TsoResponse> oracle = _connection.Driver.Tso();
        await oracle.RequestStream.WriteAsync(new() { Count = 1 });
        await oracle.ResponseStream.MoveNext();
        BatchConnection stream = _connection.Batches;
        await stream.RunAsync(new() { RawGet = new() });
        await _host.StopAsync(dropsConnections: false);
        await stream.Ended.WaitAsync(Limit);
        Assert.That((await StatusOfAsync(oracle.ResponseStream.MoveNext())).StatusCode, Is.Not.EqualTo(StatusCode.OK));
    }

    [Test]
    public async Task Streams_end_before_the_web_server_begins_to_stop()
    {
        WebApplication application = null!;
        await using GatewayHost host =
            await new GatewayHost { SharedNode = _host.Node, Map = app => (application = app).MapShardForgeTiKv() }.StartAsync();
        using Connection connection = new(host.Url);
        BatchConnection stream = connection.Batches;
        await stream.RunAsync(new() { RawGet = new() });

        // The host stops the web server only after this callback has returned.
        bool hasEnded = false;
        application.Lifetime.ApplicationStopping.Register(() => hasEnded = stream.Ended.Wait(Limit / 2));
        await host.StopAsync(dropsConnections: false);

        Assert.That(hasEnded);
    }

    /// <summary>A clock that stands still, and records the timers that are asked of it.</summary>
    private sealed class StoppedTime : TimeProvider
    {
        public ConcurrentQueue<TimeSpan> Timers { get; } = new();

        public override long GetTimestamp() => 1;

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            Timers.Enqueue(dueTime);
            return base.CreateTimer(callback, state, Timeout.InfiniteTimeSpan, period);
        }
    }
}
