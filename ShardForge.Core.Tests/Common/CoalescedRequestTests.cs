using System.Threading.Channels;
using ShardForge.Common;

namespace ShardForge.Tests.Common;

internal sealed class CoalescedRequestTests
{
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(20);

    [Test]
    public async Task A_request_already_in_flight_is_neither_joined_nor_awaited()
    {
        CoalescedRequest<int> question = new();
        Channel<TaskCompletionSource<int>> sent = Channel.CreateUnbounded<TaskCompletionSource<int>>();
        List<(Task<int> Asked, TaskCompletionSource<int> Answer)> open = [];
        for (int i = 0; i < 4; i++)
            open.Add((question.AskAsync(Send), await sent.Reader.ReadAsync().AsTask().WaitAsync(s_limit)));
        for (int i = open.Count - 1; i >= 0; i--)
        {
            open[i].Answer.SetResult(i);
            Assert.That(await open[i].Asked, Is.EqualTo(i));
        }

        _ = question.AskAsync(Send);
        Assert.That(sent.Reader.TryRead(out _), Is.True, "a lone one leaves at once");

        Task<int> Send()
        {
            TaskCompletionSource<int> answer = new();
            sent.Writer.TryWrite(answer);
            return answer.Task;
        }
    }
}
