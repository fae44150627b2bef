using System.Net;
using System.Net.Sockets;
using ShardForge.Common;
using ShardForge.Transactions.Reads;

namespace ShardForge.Tests.Common;

/// <summary>Reads of accepted sockets behave the same on the event loop as on the thread pool, whatever their callers do.</summary>
public sealed class EventLoopTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(90);

    [Test]
    public async Task Every_byte_arrives_before_the_end([Values(1, 4_096, 1_000_000)] int bytes)
    {
        using Link link = await Link.OpenAsync();
        byte[] sent = [.. Enumerable.Range(0, bytes).Select(static i => (byte)(i % 251))];
        using MemoryStream received = new();
        Task<int> arrival = link.Stream.ReadAsync(Memory<byte>.Empty).AsTask();
        Assert.That(arrival.IsCompleted, Is.False);
        Task sending = SendAsync();
        Assert.That(await arrival.WaitAsync(s_limit), Is.Zero);
        await link.Stream.CopyToAsync(received, bufferSize: 4_096).WaitAsync(s_limit);
        await sending;
        Assert.That(received.ToArray().AsSpan().SequenceEqual(sent));

        async Task SendAsync()
        {
            await link.Client.SendAsync(sent);
            link.Client.Shutdown(SocketShutdown.Send);
        }
    }

    [Test]
    public async Task A_cancelled_read_loses_no_byte_and_disposal_ends_a_read()
    {
        using Link link = await Link.OpenAsync();
        using CancellationTokenSource stop = new();
        byte[] buffer = new byte[8];
        Task<int> cancelled = link.Stream.ReadAsync(buffer, stop.Token).AsTask();
        await stop.CancelAsync();
        await Assert.ThatAsync(() => cancelled.WaitAsync(s_limit), Throws.InstanceOf<OperationCanceledException>());
        await link.Client.SendAsync(new byte[] { 7 });
        Assert.That(await link.Stream.ReadAsync(buffer).AsTask().WaitAsync(s_limit), Is.EqualTo(1));

        Task<int> pending = link.Stream.ReadAsync(buffer).AsTask();
        link.Socket.Close(0);
        await link.Stream.DisposeAsync();
        await Assert.ThatAsync(() => pending.WaitAsync(s_limit), Throws.InstanceOf<ObjectDisposedException>().Or.InstanceOf<IOException>());
    }

    [Test]
    public async Task A_reader_that_blocks_stops_neither_other_sockets_nor_the_work_that_it_has_queued()
    {
        using Link blocking = await Link.OpenAsync(), other = await Link.OpenAsync();
        using CountdownEvent awaited = new(2);
        TaskCompletionSource isBlocked = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task<bool> blocked = Task.Run(BlockAsync);
        await isBlocked.Task.WaitAsync(s_limit);
        Task<int> reading = other.Stream.ReadAsync(new byte[8]).AsTask();
        await other.Client.SendAsync(new byte[1]);
        await reading.WaitAsync(s_limit);
        awaited.Signal();
        Assert.That(await blocked);

        async Task<bool> BlockAsync()
        {
            while (blocking.IsOffLoop)
                await blocking.EchoAsync().ConfigureAwait(false);
            EventLoop.Queue(() => awaited.Signal());
            isBlocked.SetResult();
            return awaited.Wait(s_limit);
        }
    }

    [Test]
    public async Task A_deadline_that_was_set_on_the_loop_ends_also_after_its_socket_was_closed([Values] bool closes)
    {
        using Link link = await Link.OpenAsync();
        Task waiting = WaitAsync();
        await Assert.ThatAsync(() => waiting.WaitAsync(s_limit), Throws.InstanceOf<OperationCanceledException>());

        async Task WaitAsync()
        {
            while (link.IsOffLoop)
                await link.EchoAsync().ConfigureAwait(false);
            using Deadline deadline = new(TimeSpan.FromMilliseconds(20), TimeProvider.System, CancellationToken.None);
            Task forever = Task.Delay(Timeout.Infinite, deadline.Token);
            if (closes)
                await link.Stream.DisposeAsync().ConfigureAwait(false);
            await forever.ConfigureAwait(false);
        }
    }

    [Test]
    public async Task A_caller_that_joins_a_request_of_the_loop_does_not_resume_there()
    {
        using Link link = await Link.OpenAsync();
        using CancellationTokenSource limit = new(s_limit);
        TaskCompletionSource<SharedKey.Answer> answer = new();
        Task<bool> joining = await Task.Factory.StartNew(JoinAsync, limit.Token, TaskCreationOptions.None, TaskScheduler.Default);
        await Task.Run(async () =>
        {
            while (link.IsOffLoop)
                await link.EchoAsync().ConfigureAwait(false);
            answer.SetResult(new SharedKey.Answer(Value: null, default, Error: null));
        }).WaitAsync(s_limit);
        Assert.That(await joining, Is.False);

        async Task<bool> JoinAsync()
        {
            await new SharedKey.Newest(Known: null, answer.Task).WaitAsync(limit.Token).ConfigureAwait(false);
            return EventLoop.IsOwnThread;
        }
    }

    [Test]
    public async Task A_timer_that_another_thread_starts_wakes_a_waiting_loop()
    {
        Assume.That(Epoll.IsSupported);
        using Link link = await Link.OpenAsync();
        EventLoop loop = await Task.Run(FindLoopAsync);
        for (int round = 0; round < 20; round++)
        {
            TaskCompletionSource fired = new(TaskCreationOptions.RunContinuationsAsynchronously);
            if (new LoopTimer(() => fired.TrySetResult()).TryStart(TimeSpan.FromMilliseconds(1), loop))
                await fired.Task.WaitAsync(s_limit);
        }

        async Task<EventLoop> FindLoopAsync()
        {
            EventLoop? current;
            while ((current = EventLoop.Current) is null)
                await link.EchoAsync().ConfigureAwait(false);
            await ThreadPoolYield.Wait();
            return current;
        }
    }

    [TestCase('R', 0, false, 20, TestName = "A_thread_that_waits_for_a_CPU_is_replaced_late")]
    [TestCase('S', 0, true, 20, TestName = "A_thread_that_waits_for_the_collector_is_replaced_late")]
    [TestCase('R', 1, true, 1, TestName = "A_thread_that_computes_is_replaced_soon")]
    [TestCase('D', 0, false, 0, TestName = "A_thread_that_waits_for_a_disk_is_replaced_at_once")]
    public void Looks_before_a_thread_is_replaced(char state, int ticksOfLook, bool collects, int looks)
    {
        ThreadStall stall = new();
        Assert.That(Enumerable.Range(0, 100)
            .First(look => stall.IsStuck(step: 7, collects, $"9 (a) b) {state} 1 1 1 0 -1 0 5 0 0 0 {look * ticksOfLook} 3 0")),
            Is.EqualTo(looks));
    }

    [Test]
    public async Task A_connection_that_moves_between_loops_loses_no_message()
    {
        Assume.That(Epoll.IsSupported && Environment.ProcessorCount > 1);
        using Link moving = await Link.OpenAsync(), staying = await Link.OpenAsync();
        using CancellationTokenSource limit = new(s_limit);
        TimeSpan window = LoopLoad.Window;
        LoopLoad full = new(window, window, window, Blocks: 0, Messages: 40, Rounds: 10);

        // A new loop or an idle one takes the connection, and gives it back once the load is over.
        while (moving.Stream.Loop == EventLoop.Main)
            await EchoWhileAsync(() => EventLoop.Main!.Balance(full, [moving.Stream, staying.Stream]));
        while (moving.Stream.Loop != EventLoop.Main)
            await EchoWhileAsync(() => moving.Stream.Loop!.Balance(full with { Busy = default }, []));
        await EchoWhileAsync(static () => { });

        async Task EchoWhileAsync(Action move)
        {
            Task<int> reading = moving.EchoAsync();
            move();
            Assert.That(await reading.WaitAsync(limit.Token), Is.EqualTo(1));
            await Task.Delay(5, limit.Token);
        }
    }

    [Test]
    public async Task A_waiter_of_the_loop_resumes_there_when_another_thread_completes_it()
    {
        Assume.That(Epoll.IsSupported);
        using Link link = await Link.OpenAsync();
        await Task.Run(async () =>
        {
            // Other tests may pause the loop for a while, and a promise may be completed before it is awaited.
            for (bool hasResumedThere = false; !hasResumedThere;)
            {
                while (link.IsOffLoop)
                    await link.EchoAsync().ConfigureAwait(false);
                Promise<bool> promise = new(TaskCreationOptions.RunContinuationsAsynchronously);
                _ = Task.Delay(2).ContinueWith(_ => promise.TrySetResult(true), TaskScheduler.Default);
                await promise.WaitAsync(CancellationToken.None).ConfigureAwait(false);
                hasResumedThere = EventLoop.IsOwnThread;
            }

            await ThreadPoolYield.OffLoop();
        }).WaitAsync(s_limit);
    }

    [TestCase(19, 400, 100, 8, true)]
    [TestCase(19, 400, 100, 2, false)]
    [TestCase(19, 40, 10, 2, true)]
    [TestCase(19, 400, 400, 8, false)]
    [TestCase(10, 400, 100, 8, false)]
    public void A_loop_wants_another_only_if_more_threads_would_help(int busyMs, int messages, int rounds, int cpus, bool wants) =>
        Assert.That(
            new LoopLoad(LoopLoad.Window, TimeSpan.FromMilliseconds(busyMs), default, 0, messages, rounds).WantsAnotherLoop(cpus),
            Is.EqualTo(wants));

    [TestCase(19, 0, true, false, TestName = "Busy_clients_stay_off_the_thread_pool")]
    [TestCase(8, 0, false, false, TestName = "A_loop_that_waits_for_a_CPU_stays_off_the_thread_pool")]
    [TestCase(19, 0, false, true, TestName = "Nodes_whose_requests_fill_a_CPU_get_the_thread_pool")]
    [TestCase(5, 8, true, true, TestName = "Reads_that_block_get_the_thread_pool")]
    public void The_loop_pauses_only_if_more_loops_cannot_help(int cpuMs, int blocks, bool hasClients, bool pauses) => Assert.That(
        new LoopLoad(LoopLoad.Window, LoopLoad.Window, TimeSpan.FromMilliseconds(cpuMs), blocks, 40, 10).WantsThreadPool(8, hasClients),
        Is.EqualTo(pauses));

    private sealed class Link(Socket client, Socket accepted) : IDisposable
    {
        public Socket Client => client;

        public Socket Socket { get; } = accepted;

        public PolledStream Stream { get; } = new(accepted, isClient: true);

        public bool IsOffLoop => Epoll.IsSupported && EventLoop.Current is null;

        /// <summary>Reads a byte that arrives later. The caller resumes on the loop, unless that is paused or the byte is quick.</summary>
        public Task<int> EchoAsync()
        {
            Assert.That(Stream.IsPolled);
            Task<int> reading = Stream.ReadAsync(new byte[8]).AsTask();
            _ = Task.Run(() => Client.Send(new byte[1]));
            return reading;
        }

        public static async Task<Link> OpenAsync()
        {
            using Socket listener = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
            listener.Listen();
            Socket client = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            await client.ConnectAsync(listener.LocalEndPoint!);
            return new Link(client, await listener.AcceptAsync());
        }

        public void Dispose()
        {
            Stream.Dispose();
            Client.Dispose();
        }
    }
}
