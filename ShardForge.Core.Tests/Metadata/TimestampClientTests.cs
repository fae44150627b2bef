using NUnit.Framework;
using ShardForge.Metadata.Timestamps;

namespace ShardForge.Tests.Metadata;

[Parallelizable(ParallelScope.All)]
internal sealed class TimestampClientTests
{
    [Test]
    public async Task R02_a_caller_that_arrives_during_a_request_waits_for_the_next_request([Values(0, 5)] int restMilliseconds)
    {
        Sender sender = new() { Rest = TimeSpan.FromMilliseconds(restMilliseconds) };
        await using TimestampClient client = new(sender, static () => null);
        Task<Timestamp> first = client.NextAsync(default).AsTask();
        Task<Timestamp> second = client.NextAsync(default).AsTask();
        Task<Timestamp> third = client.NextAsync(default).AsTask();
        Assert.That(sender.Requests, Has.Count.EqualTo(1));
        Assert.That(sender.Requests[0].Count, Is.EqualTo(1));

        sender.Requests[0].Answer(new Timestamp(10));
        Assert.That(await first, Is.EqualTo(new Timestamp(10)));
        await MetadataNodes.WaitAsync(() => sender.Requests.Count == 2, "the second request");
        Assert.That(sender.Requests[1].Count, Is.EqualTo(Timestamp.Spacing + 1));
        Assert.That(second.IsCompleted, Is.False);
        sender.Requests[1].Answer(new Timestamp(20));
        Assert.That(await second, Is.EqualTo(new Timestamp(20)));
        Assert.That(await third, Is.EqualTo(new Timestamp(20 + Timestamp.Spacing)));
        Assert.That(client.LastKnown, Is.EqualTo(new Timestamp(20 + Timestamp.Spacing)));
    }

    [Test]
    public async Task Timestamps_learned_from_others_raise_the_last_known_one_but_complete_no_waiter()
    {
        Sender sender = new();
        await using TimestampClient client = new(sender, static () => null);
        Task<Timestamp> waiting = client.NextAsync(default).AsTask();
        client.Learn(new Timestamp(30));
        client.Learn(new Timestamp(20));
        Assert.That(client.LastKnown, Is.EqualTo(new Timestamp(30)));
        Assert.That(waiting.IsCompleted, Is.False);
        sender.Requests[0].Answer(new Timestamp(25));
        Assert.That(await waiting, Is.EqualTo(new Timestamp(25)));
        Assert.That(client.LastKnown, Is.EqualTo(new Timestamp(30)));
    }

    [Test]
    public async Task However_many_callers_wait_one_round_trip_serves_them_all()
    {
        Sender sender = new();
        await using TimestampClient client = new(sender, static () => null);
        Task<Timestamp>[] waiting = [client.NextAsync(default).AsTask()];
        for (int batch = 0; batch < 4; batch++)
        {
            // These callers arrive while the previous request is in flight.
            Task<Timestamp>[] callers = [.. Enumerable.Range(0, 1_000).Select(_ => client.NextAsync(default).AsTask())];
            ulong first = 100_000 * (ulong)(batch + 1);
            sender.Requests[batch].Answer(new Timestamp(first));
            Assert.That(
                await Task.WhenAll(waiting),
                Is.EqualTo(Enumerable.Range(0, waiting.Length).Select(i => new Timestamp(first + (ulong)(i * Timestamp.Spacing)))));
            waiting = callers;
            await MetadataNodes.WaitAsync(() => sender.Requests.Count > batch + 1, "the request for all of them");
        }

        Assert.That(sender.Requests.Select(static request => request.Count),
            Is.EqualTo(Enumerable.Repeat((999 * Timestamp.Spacing) + 1, 4).Prepend(1)));
        sender.Requests[^1].Answer(new Timestamp(900_000));
        await Task.WhenAll(waiting);
    }

    [Test]
    public async Task Callers_waiting_on_a_failed_request_move_to_a_new_request()
    {
        Sender sender = new();
        await using TimestampClient client = new(sender, static () => null);
        Task<Timestamp> first = client.NextAsync(default).AsTask();
        Task<Timestamp> second = client.NextAsync(default).AsTask();
        sender.Requests[0].Answer(null);
        await MetadataNodes.WaitAsync(() => sender.Requests.Count == 2, "the second request");
        Assert.That(sender.Requests[1].Count, Is.EqualTo(Timestamp.Spacing + 1));
        sender.Requests[1].Answer(new Timestamp(20));
        Assert.That(await first, Is.EqualTo(new Timestamp(20)));
        Assert.That(await second, Is.EqualTo(new Timestamp(20 + Timestamp.Spacing)));
    }

    [Test]
    public async Task A_cancelled_caller_is_removed_and_causes_no_request()
    {
        Sender sender = new();
        await using TimestampClient client = new(sender, static () => null);
        Task<Timestamp> first = client.NextAsync(default).AsTask();
        using CancellationTokenSource cancelled = new();
        Task<Timestamp> second = client.NextAsync(cancelled.Token).AsTask();
        Task<Timestamp> third = client.NextAsync(default).AsTask();
        await cancelled.CancelAsync();
        Assert.That(async () => await second, Throws.InstanceOf<OperationCanceledException>());
        sender.Requests[0].Answer(new Timestamp(10));
        await MetadataNodes.WaitAsync(() => sender.Requests.Count == 2, "the second request");
        Assert.That(sender.Requests[1].Count, Is.EqualTo(1));
        sender.Requests[1].Answer(new Timestamp(11));
        Assert.That(await first, Is.EqualTo(new Timestamp(10)));
        Assert.That(await third, Is.EqualTo(new Timestamp(11)));
    }

    [Test]
    public async Task A_local_oracle_answers_synchronously()
    {
        Sender sender = new() { Local = new Timestamp(42) };
        await using TimestampClient client = new(sender, static () => null);
        ValueTask<Timestamp> next = client.NextAsync(default);
        Assert.That(next.IsCompletedSuccessfully);
        Assert.That(await next, Is.EqualTo(new Timestamp(42)));
        Assert.That(sender.Requests, Is.Empty);
    }

    [Test]
    public async Task R28_a_request_reports_the_oldest_open_snapshot_or_the_last_known_timestamp()
    {
        Sender sender = new();
        Timestamp? oldest = null;
        await using TimestampClient client = new(sender, () => oldest);
        Task<Timestamp> first = client.NextAsync(default).AsTask();
        Assert.That(sender.Requests[0].Oldest, Is.EqualTo(Timestamp.Zero));
        sender.Requests[0].Answer(new Timestamp(10));
        await first;
        Task<Timestamp> second = client.NextAsync(default).AsTask();
        await MetadataNodes.WaitAsync(() => sender.Requests.Count == 2, "the second request");
        Assert.That(sender.Requests[1].Oldest, Is.EqualTo(new Timestamp(10)));
        oldest = new Timestamp(7);
        sender.Requests[1].Answer(new Timestamp(12));
        await second;
        Task<Timestamp> third = client.NextAsync(default).AsTask();
        await MetadataNodes.WaitAsync(() => sender.Requests.Count == 3, "the third request");
        Assert.That(sender.Requests[2].Oldest, Is.EqualTo(new Timestamp(7)));
        sender.Requests[2].Answer(new Timestamp(13));
        await third;
    }

    [Test]
    public async Task R28_a_snapshot_opened_during_a_request_is_not_below_the_reported_timestamp()
    {
        Sender sender = new();
        TimestampClient? asking = null;
        await using TimestampClient client = asking = new(sender, () =>
        {
            // No snapshot is open at first. One is then opened at the last known timestamp, while other callers request timestamps.
            asking!.Learn(new Timestamp(20));
            return null;
        });
        client.Learn(new Timestamp(10));
        Task<Timestamp> first = client.NextAsync(default).AsTask();
        Assert.That(sender.Requests[0].Oldest, Is.EqualTo(new Timestamp(10)));
        sender.Requests[0].Answer(new Timestamp(21));
        await first;
    }

    [Test]
    public async Task Disposing_fails_the_waiting_callers()
    {
        Sender sender = new();
        TimestampClient client = new(sender, static () => null);
        Task<Timestamp> first = client.NextAsync(default).AsTask();
        Task<Timestamp> second = client.NextAsync(default).AsTask();
        await client.DisposeAsync();
        Assert.That(async () => await first, Throws.InstanceOf<ObjectDisposedException>());
        Assert.That(async () => await second, Throws.InstanceOf<ObjectDisposedException>());
        Assert.That(async () => await client.NextAsync(default), Throws.InstanceOf<ObjectDisposedException>());
    }

    private sealed class Sender : ITimestampSender
    {
        private readonly Lock _gate = new();
        private readonly List<Request> _requests = [];

        public Timestamp? Local { get; init; }

        public TimeSpan Rest { get; init; }

        public IReadOnlyList<Request> Requests
        {
            get
            {
                lock (_gate)
                    return [.. _requests];
            }
        }

        public bool TryNext(out Timestamp timestamp)
        {
            timestamp = Local ?? default;
            return Local is not null;
        }

        public async ValueTask<Timestamp?> RequestAsync(int count, Timestamp oldestOpenSnapshot, CancellationToken cancellationToken)
        {
            Request request = new(count, oldestOpenSnapshot);
            lock (_gate)
                _requests.Add(request);
            return await request.Answered.Task.WaitAsync(cancellationToken);
        }

        public Task PauseAsync(TimeSpan pause, CancellationToken cancellationToken) => Task.CompletedTask;
    }

    private sealed record Request(int Count, Timestamp Oldest)
    {
        public TaskCompletionSource<Timestamp?> Answered { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public void Answer(Timestamp? first) => Answered.SetResult(first);
    }
}
