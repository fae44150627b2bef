using System.Buffers.Binary;
using System.IO.Pipelines;
using System.Net;
using Google.Protobuf;
using Grpc.Core;
using ShardForge.TiKv.Protocol;
using static ShardForge.Tests.TiKv.RawClient;
using static ShardForge.Tests.TiKv.Waits;

namespace ShardForge.Tests.TiKv;

/// <summary>A request that is malformed or too large fails alone, and no client can take unbounded memory.</summary>
public sealed class LimitTests
{
    private const int MiB = 1024 * 1024, MessageMax = 4 * MiB, CommandsMax = 8;

    private GatewayHost _host = null!;
    private Connection _connection = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _host = await new GatewayHost { Settings = { ["MessageBytesMax"] = $"{MessageMax}", ["StreamCommandsMax"] = $"{CommandsMax}" } }
            .StartAsync();
        _connection = new Connection(_host.Url);
    }

    [TearDown]
    public async Task StopAsync()
    {
        try
        {
            _connection.Dispose();
            await AssertServesOthersAsync();
            await UntilAsync(() => _host.ReadMemory() == 0, "all memory is given back");
        }
        finally
        {
            await _host.DisposeAsync();
        }
    }

    [TestCase(16)]
    [TestCase(MiB)]
    public async Task A_malformed_message_is_an_invalid_argument(int bytes)
    {
        Status status = await StatusOfAsync(_connection.CallAsync("RawPut", [.. Enumerable.Repeat((byte)0xFF, bytes)]));
        Assert.That(status.StatusCode, Is.EqualTo(StatusCode.InvalidArgument), status.Detail);
    }

    [Test]
    public async Task Damaged_messages_are_served_or_refused()
    {
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : Random.Shared.Next();
        Random random = new(seed);
        string[] methods = ["RawBatchPut", "RawBatchGet", "RawScan", "RawBatchScan", "RawCompareAndSwap", "RawChecksum", "RawDeleteRange"];
        for (int round = 0; round < 200; round++)
        {
            KvPair pair = new() { Key = Bytes("k"), Value = Zeros(round % 10 == 0 ? 300_000 : 3) };
            byte[] message = new RawBatchPutRequest { Context = new() { RegionId = 1 }, Ttls = { 9 }, Pairs = { pair } }.ToByteArray();
            message[random.Next(Math.Min(16, message.Length))] = (byte)random.Next(256);
            Status status = await StatusOfAsync(_connection.CallAsync(methods[random.Next(methods.Length)], message));
            Assert.That(status.StatusCode, Is.AnyOf(StatusCode.OK, StatusCode.InvalidArgument, StatusCode.ResourceExhausted),
                $"seed {seed}, round {round}: {status.Detail}");
        }
    }

    [Test]
    public async Task A_message_that_is_too_large_or_has_too_many_elements_is_refused()
    {
        Status large = await StatusOfAsync(_connection.Store.RawPutAsync(new() { Value = Zeros(MessageMax) }));
        Assert.That(large.StatusCode, Is.EqualTo(StatusCode.ResourceExhausted), large.Detail);
        RawBatchPutRequest many = new() { Pairs = { Enumerable.Repeat(new KvPair(), 140_000) } };
        Assert.That((await StatusOfAsync(_connection.Store.RawBatchPutAsync(many))).Detail, Does.Contain("131,072"));
        Assert.That((await StatusOfAsync(_connection.Batches.RunAsync(new() { RawBatchPut = many }))).Detail, Does.Contain("131,072"));
        Assert.That(await _host.Node.GetAsync(""), Is.Null);
    }

    [Test]
    public async Task A_key_that_is_too_long_fails_one_command_of_a_stream()
    {
        RawPutRequest put = new() { Key = Zeros(9_000) };
        Assert.That((await StatusOfAsync(_connection.Store.RawPutAsync(put))).StatusCode, Is.EqualTo(StatusCode.InvalidArgument));
        BatchConnection stream = _connection.Batches;
        Assert.That((await stream.RunAsync(new() { RawPut = put })).RawPut.Error, Does.Contain("KeyBytesMax"));
        Assert.That((await stream.RunAsync(new() { RawGet = new() })).RawGet.NotFound);
    }

    [Test]
    public async Task A_compressed_message_and_a_batch_without_ids_are_refused()
    {
        Grpc.Core.Metadata gzip = new() { { "grpc-internal-encoding-request", "gzip" } };
        Assert.That((await StatusOfAsync(_connection.Store.RawPutAsync(new(), gzip))).Detail, Does.Contain("compress"));
        using AsyncDuplexStreamingCall<BatchCommandsRequest, BatchCommandsResponse> stream = _connection.Store.BatchCommands();
        await stream.RequestStream.WriteAsync(new() { Requests = { new BatchedRequest { RawPut = new() } } });
        Assert.That((await StatusOfAsync(stream.ResponseStream.MoveNext())).StatusCode, Is.EqualTo(StatusCode.InvalidArgument));
    }

    [Test]
    public async Task An_answer_that_is_too_large_is_an_error_and_is_not_cut_short()
    {
        string[] keys = ["a", "b", "c", "d", "e"];
        foreach (string key in keys)
            await _connection.Store.RawPutAsync(new() { Key = Bytes(key), Value = Zeros(MiB) });
        using RawClient client = await ConnectAsync(Language.Go, _host.Url);
        Assert.That(await client.ScanAsync("", "", 3), Has.Length.EqualTo(3));
        Assert.That(await client.ScanAsync("", "", 9, isKeyOnly: true), Has.Length.EqualTo(5));
        Assert.That(() => client.ScanAsync("", "", 9), Throws.TypeOf<ClientException>().With.Message.Contains("MessageBytesMax"));
        Assert.That(() => client.BatchGetAsync(keys), Throws.TypeOf<ClientException>().With.Message.Contains("MessageBytesMax"));
    }

    [Test]
    public async Task The_java_client_scans_more_than_fits_into_one_answer()
    {
        string[] keys = [.. Enumerable.Range(10, 30).Select(static number => $"k{number}")];
        foreach (string key in keys)
            await _connection.Store.RawPutAsync(new() { Key = Bytes(key), Value = Zeros(MiB / 2) });
        using RawClient client = await ConnectAsync(Language.Java, _host.Url);

        foreach ((int from, int limit) in new[] { (0, 10_240), (3, 20), (0, 10_240) })
        {
            string[] found = await client.ScanAsync(keys[from], "", limit);
            Assert.That(found.Select(static pair => pair[..3]), Is.EqualTo(keys.Skip(from).Take(limit)));
        }

        // The client may still know a region of another node, or of this node's previous run.
        RawScanRequest stale = new() { Context = new() { RegionId = (1UL << 62) + 1 }, Limit = 1 };
        Assert.That((await _connection.Store.RawScanAsync(stale)).RegionError?.NotLeader, Is.Not.Null);
    }

    [Test]
    public async Task A_stream_runs_a_limited_number_of_commands_and_the_others_wait()
    {
        await using ShardForgeTransaction blocker = await _host.Node.BeginTransactionAsync(new() { Timeout = TimeSpan.FromMinutes(5) });
        await blocker.GetForUpdateAsync("locked"u8.ToArray());
        BatchConnection stream = _connection.Batches;
        Task[] puts = [.. Enumerable.Range(1, CommandsMax - 1).Select(_ => PutAsync("locked"))];
        await PutAsync("overtakes");
        puts = [.. puts, PutAsync("locked"), PutAsync("waits")];
        await AssertServesOthersAsync();
        Assert.That(await _host.Node.GetAsync("waits"), Is.Null);
        await blocker.RollbackAsync();
        await Task.WhenAll(puts).WaitAsync(Limit);
        Assert.That(await _host.Node.GetAsync("waits"), Is.Not.Null);

        Task PutAsync(string key) => stream.RunAsync(new() { RawPut = new() { Key = Bytes(key) } });
    }

    [Test]
    public async Task A_client_that_does_not_read_its_answers_is_slowed_down_and_gets_them_all_later()
    {
        const int Gets = 40;
        await _connection.Store.RawPutAsync(new() { Value = Zeros(2 * MiB) });
        await UntilAsync(() => _host.ReadMemory() == 0, "the put has ended");
        using AsyncDuplexStreamingCall<BatchCommandsRequest, BatchCommandsResponse> stream = _connection.Store.BatchCommands();
        await stream.RequestStream.WriteAsync(new()
        {
            Requests = { Enumerable.Repeat(new BatchedRequest { RawGet = new() }, Gets) },
            RequestIds = { Enumerable.Range(1, Gets).Select(static id => (ulong)id) },
        });
        await UntilAsync(() => _host.ReadMemory() > 0, "an answer waits");
        await AssertServesOthersAsync();
        Assert.That(_host.ReadMemory(), Is.AtMost(2 * MessageMax));
        for (int answered = 0; answered < Gets; answered += stream.ResponseStream.Current.Responses.Count)
            Assert.That(await stream.ResponseStream.MoveNext());
    }

    [Test]
    public async Task Unfinished_messages_cannot_take_more_than_the_memory_and_that_is_a_health_problem()
    {
        // The gauge exists from the first call on.
        await AssertServesOthersAsync();

        // Each holds almost 3 MiB beyond its free one, so five fit into the 16 MiB and a sixth does not. The client keeps the last
        // few KiB of each in its send buffer.
        using SocketsHttpHandler handler = new() { UseProxy = false };
        using HttpMessageInvoker http = new(handler);
        using CancellationTokenSource giveUp = new();
        List<Task> sent = [];
        for (int count = 1; count <= 5; count++)
        {
            sent.Add(SendUnfinishedAsync(http, giveUp.Token));
            await UntilAsync(() => _host.ReadMemory() > count * ((3L * MiB) - 65_536), $"message {count} has arrived");
        }

        Assert.That(_host.Node.GetStatus().ProblemDetails.Select(static problem => problem.Kind), Has.None.EqualTo("gateway"));
        Status status = await StatusOfAsync(_connection.Store.RawPutAsync(new() { Value = Zeros(MessageMax - 100) }));
        Assert.That(status.StatusCode, Is.EqualTo(StatusCode.ResourceExhausted), status.Detail);
        Assert.That(_host.Node.GetStatus().Problems, Has.One.Contains("MemoryBytesMax"));
        await AssertServesOthersAsync();
        await giveUp.CancelAsync();
        await Task.WhenAll(sent).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static ByteString Zeros(int count) => UnsafeByteOperations.UnsafeWrap(new byte[count]);

    private async Task SendUnfinishedAsync(HttpMessageInvoker http, CancellationToken giveUp)
    {
        byte[] frame = new byte[MessageMax];
        BinaryPrimitives.WriteInt32BigEndian(frame.AsSpan(1), MessageMax);
        Pipe body = new(new PipeOptions(pauseWriterThreshold: 0));
        await body.Writer.WriteAsync(frame, giveUp);
        using HttpRequestMessage request = new(HttpMethod.Post, $"{_host.Url}/tikvpb.Tikv/RawPut")
        {
            Version = HttpVersion.Version20,
            VersionPolicy = HttpVersionPolicy.RequestVersionExact,
            Content = new StreamContent(body.Reader.AsStream()) { Headers = { ContentType = new("application/grpc") } },
        };
        using HttpResponseMessage response = await http.SendAsync(request, giveUp);
    }

    private async Task AssertServesOthersAsync()
    {
        using Connection other = new(_host.Url);
        Assert.That(await other.Store.RawPutAsync(new() { Key = Bytes("other"), Value = Bytes("v") }), Is.EqualTo(new WriteResponse()));
        Assert.That((await other.Batches.RunAsync(new() { RawGet = new() { Key = Bytes("other") } })).RawGet.Value, Is.EqualTo(Bytes("v")));
    }
}
