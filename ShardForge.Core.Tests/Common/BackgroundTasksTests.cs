using ShardForge.Common;

namespace ShardForge.Tests.Common;

[TestFixture]
public sealed class BackgroundTasksTests
{
    [Test]
    public void A_task_reports_its_state_and_its_last_error()
    {
        BackgroundTasks tasks = new(TimeProvider.System);
        TaskCompletionSource running = new();
        _ = tasks.Watch("b: runs", running.Task);
        tasks.NoteFailure("b: runs", new IOException("once"));
        _ = tasks.Watch("a: failed", Task.FromException(new IOException("for good")));
        _ = tasks.Watch("c: ended", Task.CompletedTask);

        Assert.That(tasks.All.Select(static task => (task.Name, task.State, task.LastError)), Is.EqualTo(new[]
        {
            ("a: failed", BackgroundTaskState.Failed, "for good"),
            ("b: runs", BackgroundTaskState.Running, "once"),
            ("c: ended", BackgroundTaskState.Ended, null),
        }));
    }

    [Test]
    public async Task An_exception_ends_only_its_round_even_if_the_handler_throws_too()
    {
        BackgroundTasks tasks = new(TimeProvider.System);
        List<int> failures = [];
        RecurringTask task = new("job", TimeSpan.FromMilliseconds(1), RunRoundAsync)
        {
            OnFailure = static _ => throw new IOException("from the handler"),
            IsDone = static () => true,
        };

        await tasks.RepeatAsync(task, CancellationToken.None).WaitAsync(TimeSpan.FromSeconds(60));

        Assert.That(failures, Is.EqualTo(Enumerable.Range(0, 3)));
        Assert.That(tasks.Recurring, Is.Empty);

        Task RunRoundAsync()
        {
            failures.Add(tasks.Recurring.Sum(static each => each.Failures));
            return failures.Count < 3 ? throw new OperationCanceledException("not the node's stop") : Task.CompletedTask;
        }
    }

    [Test]
    public async Task A_wake_up_during_a_round_ends_the_next_pause()
    {
        BackgroundTasks tasks = new(TimeProvider.System);
        using CancellationTokenSource stop = new();
        TaskCompletionSource woken = new();
        int rounds = 0;
        RecurringTask task = new("job", TimeSpan.FromHours(1), RunRoundAsync) { StartsAtOnce = true, WakeUp = () => woken.Task };

        await tasks.RepeatAsync(task, stop.Token).WaitAsync(TimeSpan.FromSeconds(60));

        Assert.That(rounds, Is.EqualTo(2));

        Task RunRoundAsync()
        {
            Interlocked.Exchange(ref woken, new()).SetResult();
            return ++rounds == 2 ? stop.CancelAsync() : Task.CompletedTask;
        }
    }
}
