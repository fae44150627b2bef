using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;

namespace ShardForge.Tests.Common;

internal sealed class BackoffTests
{
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(10), TimeSpan.FromMilliseconds(250));

    [TestCase(1, 10)]
    [TestCase(2, 20)]
    [TestCase(5, 160)]
    [TestCase(6, 250)]
    [TestCase(int.MaxValue, 250)]
    public void The_delay_doubles_with_each_failure_up_to_the_maximum(int failures, int milliseconds) =>
        Assert.That(s_backoff.After(failures), Is.EqualTo(TimeSpan.FromMilliseconds(milliseconds)));

    [Test]
    public async Task The_wait_ends_with_its_pause_and_not_before()
    {
        FakeTimeProvider time = new();
        Task wait = s_backoff.WaitAsync(2, time, CancellationToken.None);
        time.Advance(TimeSpan.FromMilliseconds(19));
        Assert.That(wait.IsCompleted, Is.False);
        time.Advance(TimeSpan.FromMilliseconds(1));
        await wait.WaitAsync(TimeSpan.FromSeconds(30));
    }

    [Test]
    public async Task A_cancelled_wait_ends_at_once()
    {
        using CancellationTokenSource caller = new();
        Task wait = s_backoff.WaitAsync(1, new FakeTimeProvider(), caller.Token);
        await caller.CancelAsync();
        Assert.That(async () => await wait, Throws.InstanceOf<OperationCanceledException>());
    }
}
