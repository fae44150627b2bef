using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;

namespace ShardForge.Tests.Common;

/// <summary>A deadline creates its cancellation token lazily, which must not affect when it expires.</summary>
public sealed class DeadlineTests
{
    [Test]
    public void A_deadline_is_measured_from_its_start([Values(0, 6, 10)] int secondsBeforeToken)
    {
        FakeTimeProvider time = new();
        using Deadline deadline = new(TimeSpan.FromSeconds(10), time, CancellationToken.None);
        time.Advance(TimeSpan.FromSeconds(secondsBeforeToken));
        Assert.That(deadline.Token.IsCancellationRequested, Is.EqualTo(secondsBeforeToken == 10));
        time.Advance(TimeSpan.FromSeconds(10 - secondsBeforeToken));
        Assert.That(deadline.Token.IsCancellationRequested, Is.True);
    }

    [Test]
    public void An_already_cancelled_caller_token_is_honoured()
    {
        using Deadline deadline = Deadline.WithoutLimit(new CancellationToken(canceled: true), CancellationToken.None);
        Assert.That(deadline.Token.IsCancellationRequested, Is.True);
    }

    [Test]
    public async Task On_the_real_clock_a_deadline_fires_at_its_own_time([Values(1, 3_600_000)] int millisecondsOfLastOne)
    {
        using (Deadline last = new(TimeSpan.FromMilliseconds(millisecondsOfLastOne), TimeProvider.System, CancellationToken.None))
            Assert.That(last.Token.CanBeCanceled, Is.True);

        using Deadline deadline = new(TimeSpan.FromMilliseconds(80), TimeProvider.System, CancellationToken.None);
        TaskCompletionSource<TimeSpan> left = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await using CancellationTokenRegistration ringing = deadline.Token.Register(() => left.SetResult(deadline.Remaining));
        Assert.That(await left.Task.WaitAsync(TimeSpan.FromMinutes(1)), Is.EqualTo(TimeSpan.Zero));
    }

    [Test]
    public void The_caller_token_of_an_earlier_deadline_does_not_cancel_a_later_one([Values] bool cancelsInTime)
    {
        using CancellationTokenSource caller = new();
        using (Deadline last = Deadline.WithoutLimit(caller.Token, CancellationToken.None))
        {
            CancellationToken token = last.Token;
            if (cancelsInTime)
                caller.Cancel();
            Assert.That(token.IsCancellationRequested, Is.EqualTo(cancelsInTime));
        }

        using Deadline deadline = Deadline.WithoutLimit(CancellationToken.None, CancellationToken.None);
        CancellationToken next = deadline.Token;
        caller.Cancel();
        Assert.That(next.IsCancellationRequested, Is.False);
    }

    [Test]
    public void A_disposed_deadline_has_no_token()
    {
        Deadline deadline = Deadline.WithoutLimit(CancellationToken.None, CancellationToken.None);
        deadline.Dispose();
        Assert.That(() => deadline.Token, Throws.TypeOf<ObjectDisposedException>());
    }
}
