using System.Collections.Concurrent;
using ShardForge.Common;

namespace ShardForge.Tests.Common;

internal sealed class LongWorkTests
{
    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(1);

    // The slices are not run, so they all count as running until the test says otherwise.
    private sealed class HeldSlices
    {
        public ConcurrentQueue<IThreadPoolWorkItem> Started { get; } = new();

        public long Now { get; set; } = 1;

        public LongWork Create(int cpus) => new(cpus) { Start = Started.Enqueue, Clock = () => Now };

        public void RunNext()
        {
            Assert.That(Started.TryDequeue(out IThreadPoolWorkItem? slice));
            slice!.Execute();
        }
    }

    [Test]
    public void Slices_get_all_CPUs_until_there_is_a_short_request_and_then_fewer()
    {
        HeldSlices pool = new();
        LongWork work = pool.Create(cpus: 4);
        for (int i = 0; i < 100; i++)
            work.Queue(owner: 1, static () => { });
        Assert.That(pool.Started, Has.Count.AtLeast(4));
        work.NoteShort();
        for (int i = 0; i < 20; i++)
            pool.RunNext();
        Assert.That(pool.Started, Has.Count.EqualTo(3));
    }

    [Test]
    public void Databases_take_turns_however_many_slices_each_has()
    {
        HeldSlices pool = new();
        LongWork work = pool.Create(cpus: 1);
        List<long> order = [];
        foreach (long owner in (long[])[1, 1, 1, 1, 1, 1, 1, 2, 2, 3])
            work.Queue(owner, () => order.Add(LongWork.CurrentOwner!.Value));
        while (!pool.Started.IsEmpty)
            pool.RunNext();
        Assert.That(order, Is.EqualTo(new long[] { 1, 1, 1, 2, 3, 1, 2, 1, 1, 1 }));
    }

    [Test]
    public void The_newest_login_goes_first_once_the_queue_is_long_and_none_is_left_out()
    {
        HeldSlices pool = new();
        LongWork work = pool.Create(cpus: 1);
        List<int> order = [];
        work.Queue(owner: 1, () => pool.Now += 500);
        work.NoteShort();
        foreach (int login in Enumerable.Range(1, 4))
            work.Queue(LongWork.Logins, () => order.Add(login));
        while (!pool.Started.IsEmpty)
            pool.RunNext();
        Assert.That(order, Is.EqualTo(new[] { 4, 3, 2, 1 }));
    }

    [Test]
    public async Task Slices_that_block_until_a_later_one_has_run_cause_no_deadlock()
    {
        LongWork work = new(cpus: 1);
        TaskCompletionSource last = new();
        for (int i = 0; i < 3; i++)
            work.Queue(owner: 1, () => last.Task.Wait(s_patience));
        work.Queue(owner: 1, last.SetResult);
        await last.Task.WaitAsync(s_patience / 2);
    }
}
