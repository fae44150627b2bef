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
}
