using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Tests.Simulation;

/// <summary>Holds up half of a client's prewrites, so that the parts of one commit get timestamps that are far apart.</summary>
internal static class SlowPrewrites
{
    private static readonly AsyncLocal<(Dice Dice, double Longest)?> s_inForce = new();

    /// <summary>Commits a transaction whose prewrites are held up for up to so many milliseconds.</summary>
    public static async Task CommitAsync(ISqlSession sql, Dice dice, double longest)
    {
        await Task.Delay(dice.Milliseconds(0, longest / 6));
        s_inForce.Value = (dice, longest);
        await sql.QueryAsync("commit");
    }

    [Hook(typeof(Router), nameof(Router.WriteAsync), Kind = HookKind.Wraps)]
    public static ValueTask<ShardResponse> SendWriteAsync(
        Router router, WriteRequest request, Func<WriteRequest, ShardMap, ShardRoute> find, Deadline deadline)
    {
        return request.Step == WriteStep.Prewrite && s_inForce.Value is var (dice, longest) && dice.OneIn(2)
            ? SendLaterAsync(dice.Milliseconds(0, longest)) : HookAttribute.Original(router).WriteAsync(request, find, deadline);

        async ValueTask<ShardResponse> SendLaterAsync(TimeSpan delay)
        {
            await Task.Delay(delay, CancellationToken.None);
            return await HookAttribute.Original(router).WriteAsync(request, find, deadline);
        }
    }
}
