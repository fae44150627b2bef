using System.Buffers.Binary;
using System.IO.Pipelines;
using System.Text;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Sql.PgWire;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Replication;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>What a stream sends while it has to wait for its consumer, for remote shards, or for the end of an outage.</summary>
public sealed class SlotStreamWaitTests
{
    private const string Table = "create table t (id int primary key, note text)", Publish = "create publication p for all tables";
    private const string Slot = "select lsn from pg_create_logical_replication_slot('s', 'pgoutput')";
    private const string Start = "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'p')";

    [Test, Category("Slow")]
    public async Task A_slow_consumer_gets_each_change_once_and_in_order_in_writes_of_bounded_size([Values] bool hasJournal)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        await node.RunAsync($"{Table}; {Publish}");
        await node.RunAsync(Slot);
        string[] transactions = hasJournal ? [$"{Fill(1)}; truncate t; {Fill(201)}", "delete from t where id = 201"]
            : [Net(Fill(1)), Net($"{Fill(201)}; update t set note = note || 'y' where id < 200")];
        foreach (string transaction in transactions)
            await node.RunAsync(transaction);

        await using SlowConsumer consumer = await SlowConsumer.ConnectAsync(node);
        await consumer.StartAsync();
        string[] first = hasJournal ? [.. Run('I', 1), "T", .. Run('I', 201)] : [.. Run('I', 1)];
        string[] second = hasJournal ? ["D 201"] : [.. Run('U', 1), .. Run('I', 201)];
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(first));
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(second));
        await consumer.EndAsync();
        Assert.That(consumer.LargestWrite, Is.LessThan(64 * 1024));

        static string Fill(int from) => $"insert into t select i, repeat('x', 1000) from generate_series({from}, {from + 99}) i";

        static IEnumerable<string> Run(char kind, int from) => Enumerable.Range(from, 100).Select(id => $"{kind} {id}");
    }

    [Test, Category("Slow")]
    public async Task A_client_node_sends_changes_whose_values_it_must_fetch_in_their_order()
    {
        await using ShardForgeTestCluster cluster = await StartWithClientNodeAsync();
        await cluster[0].RunAsync($"{Table}; alter table t replica identity full; {Publish}");
        await cluster[0].RunAsync("insert into t select i, repeat('x', 99999) from generate_series(1, 4) i");
        await cluster[0].RunAsync(Slot);
        await cluster[0].RunAsync(Net("update t set note = note || 'y' where id < 3; insert into t values (5, 'a')"));
        await cluster[0].RunAsync(
            "alter table t replica identity default; delete from t where id = 3; update t set note = 'b' where id = 4; "
            + "insert into t values (6, 'c'); alter table t replica identity full");

        await using SlowConsumer consumer = await SlowConsumer.ConnectAsync(cluster[1]);
        await consumer.StartAsync();
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(["U 1", "U 2", "I 5"]));
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(["D 3", "U 4", "I 6"]));
        await consumer.EndAsync();
        Assert.That(cluster[1].Node.Client.Context.Feeds.Slowest(), Is.Null, "no feed outlives its stream");
    }

    [Test, Category("Slow")]
    public async Task A_query_right_behind_the_creation_of_a_slot_on_a_client_node_has_the_snapshot_of_that_slot()
    {
        await using ShardForgeTestCluster cluster = await StartWithClientNodeAsync();
        await cluster[0].RunAsync(Table);
        await using SlowConsumer consumer = await SlowConsumer.ConnectAsync(cluster[1]);
        await consumer.AskAsync("begin isolation level repeatable read");
        cluster.DelayLinks(TimeSpan.FromMilliseconds(10));
        await consumer.SendAsync(RawClient.Query("CREATE_REPLICATION_SLOT s LOGICAL pgoutput USE_SNAPSHOT") + RawClient.Query("table t"));
        Assert.That(await consumer.ReadAsync('Z'), Does.EndWith("_SLOT\0ZT"));
        Assert.That(await consumer.ReadAsync('Z'), Does.EndWith("CSELECT 0\0ZT"));
        await cluster[0].RunAsync("insert into t values (1)");
        Assert.That(await consumer.AskAsync("table t"), Does.EndWith("CSELECT 0\0ZT"));
    }

    [Test, Category("Slow")]
    public async Task A_stream_pauses_between_its_attempts_during_an_outage_and_then_goes_on_without_a_repetition()
    {
        HookedEngineFactory engines = new(StorageEngines.InMemory());
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit, StorageEngine = engines });
        await node.RunAsync($"{Table}; alter table t replica identity full; insert into t values (1, 'a'); {Publish}");
        await node.RunAsync(Slot);
        await node.RunAsync("insert into t values (2, 'b')");
        AsyncLocal<bool> isOfStream = new() { Value = true };
        await using SlowConsumer consumer = await SlowConsumer.ConnectAsync(node);
        isOfStream.Value = false;
        await consumer.StartAsync();
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(["I 2"]));

        int failures = 0;
        engines.OnVersionRead = () =>
        {
            if (!isOfStream.Value)
                return;
            Interlocked.Increment(ref failures);
            throw new ShardForgeException("The read has failed.", isTransient: true);
        };
        await node.RunAsync("delete from t where id = 1");
        await node.RunAsync("insert into t values (3, 'c')");
        await TestData.UntilAsync(() => Volatile.Read(ref failures) >= 3, SqlCalls.Limit, "further attempts");
        int before = Volatile.Read(ref failures);
        await Task.Delay(200);
        Assert.That(Volatile.Read(ref failures) - before, Is.LessThan(100));

        engines.OnVersionRead = static () => { };
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(["D 1"]));
        Assert.That(await consumer.ReadTransactionAsync(), Is.EqualTo(["I 3"]));
        await consumer.EndAsync();
        Assert.That(node.Node.Client.Context.Feeds.Slowest(), Is.Null, "no feed outlives its stream");
    }

    /// <summary>Hides the publication from a transaction, which then writes no journal.</summary>
    private static string Net(string statements) => $"drop publication p; {statements}; {Publish}";

    private static async Task<ShardForgeTestCluster> StartWithClientNodeAsync()
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = 1, ShardCount = 1, OperationTimeout = SqlCalls.Limit, ReadyTimeout = SqlCalls.Limit });
        await cluster.AddClientNodeAsync();
        return cluster;
    }

    /// <summary>The node's side of a connection. Every write has to wait, and its bytes are taken only afterwards.</summary>
    private sealed class SlowConsumer : Stream
    {
        private readonly Pipe _requests = new(), _answers = new(new PipeOptions(pauseWriterThreshold: 0));
        private Task _served = Task.CompletedTask;
        private int _writing;
        private volatile bool _hasOverlapped, _isStreaming;

        public int LargestWrite { get; private set; }

        public override bool CanRead => true;

        public override bool CanSeek => false;

        public override bool CanWrite => true;

        public override long Length => throw new NotSupportedException();

        public override long Position { get => throw new NotSupportedException(); set => throw new NotSupportedException(); }

        public static async Task<SlowConsumer> ConnectAsync(ShardForgeCluster node)
        {
            SlowConsumer consumer = new();
            ListenerContext context = new(new() { TrustLocal = true }, node.Node.Sql, node.WaitUntilReadyAsync, NullLogger.Instance)
            {
                ReadyLimit = SqlCalls.Limit,
            };
            consumer._served = new ClientConnection(context, socket: null) { Stream = consumer }.RunAsync(static () => { });
            await consumer.SendAsync(RawClient.Message("", "\0\u0003\0\0user\0shardforge\0database\0postgres\0replication\0database\0\0"));
            Assert.That(await consumer.ReadAsync('Z'), Does.EndWith("ZI"));
            return consumer;
        }

        public async Task SendAsync(string bytes) => await _requests.Writer.WriteAsync(Encoding.Latin1.GetBytes(bytes));

        public async Task<string> AskAsync(string command)
        {
            await SendAsync(RawClient.Query(command));
            return await ReadAsync('Z');
        }

        public async Task StartAsync()
        {
            await AskAsync("set wal_sender_timeout = 0");
            await SendAsync(RawClient.Query(Start));
            Assert.That(await ReadAsync('W'), Does.StartWith("W"));
        }

        public async Task EndAsync()
        {
            await SendAsync(RawClient.Message("c", ""));
            Assert.That(await ReadAsync('Z'), Does.EndWith("CSTART_REPLICATION\0ZI"));
            Assert.That(_hasOverlapped, Is.False, "two writes were under way at once");
        }

        /// <summary>Returns the kind and the first column of each change.</summary>
        public async Task<List<string>> ReadTransactionAsync()
        {
            using CancellationTokenSource limit = new(SqlCalls.Limit);
            for (List<string> changes = []; ;)
            {
                limit.Token.ThrowIfCancellationRequested();
                string message = await ReadAsync('d');
                Assert.That(message, Does.StartWith("d"));
                char kind = message[1] == 'k' ? 'k' : message[26];
                if (kind == 'C')
                    return changes;
                if (kind is 'I' or 'U' or 'D' or 'T')
                    changes.Add(kind == 'T' ? "T" : $"{kind} {message.Substring(39, message[38])}");

                // The node's next write is held up for longer than a tick of its clock, so this keepalive falls due meanwhile.
                if (kind == 'B')
                    await SendAsync(RawClient.Message("d", $"r{new string('\0', 32)}\u0001"));
            }
        }

        /// <summary>Reads up to a message of a type, or up to an error.</summary>
        public async Task<string> ReadAsync(char last)
        {
            using CancellationTokenSource limit = new(SqlCalls.Limit);
            Stream answers = _answers.Reader.AsStream();
            StringBuilder all = new();
            byte[] head = new byte[1 + sizeof(int)];
            do
            {
                await answers.ReadExactlyAsync(head, limit.Token);
                byte[] body = new byte[BinaryPrimitives.ReadInt32BigEndian(head.AsSpan(1)) - sizeof(int)];
                await answers.ReadExactlyAsync(body, limit.Token);
                all.Append((char)head[0]).Append(Encoding.Latin1.GetString(body));
            }
            while (head[0] != last && head[0] != 'E');
            return all.ToString();
        }

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            _requests.Reader.AsStream().ReadAsync(buffer, cancellationToken);

        public override async ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
        {
            if (Interlocked.Increment(ref _writing) > 1)
                _hasOverlapped = true;
            if (buffer.Span[0] == 'W')
                _isStreaming = true;
            await Task.Delay(_isStreaming ? 110 : 0, CancellationToken.None);
            LargestWrite = Math.Max(LargestWrite, buffer.Length);
            await _answers.Writer.WriteAsync(buffer, CancellationToken.None);
            Interlocked.Decrement(ref _writing);
        }

        public override async ValueTask DisposeAsync()
        {
            await _requests.Writer.CompleteAsync();
            await _served.WaitAsync(SqlCalls.Limit);
            await base.DisposeAsync();
        }

        public override void Flush()
        {
        }

        public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

        public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

        public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

        public override void SetLength(long value) => throw new NotSupportedException();
    }
}
