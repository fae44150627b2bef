using System.Diagnostics;
using Grpc.Core;

namespace ShardForge.Tests.TiKv;

/// <summary>Waits that only a hang can exhaust.</summary>
internal static class Waits
{
    public static readonly TimeSpan Limit = TimeSpan.FromMinutes(4);

    public static Task UntilAsync(Func<bool> condition, string what) => UntilAsync(() => Task.FromResult(condition()), what);

    public static async Task UntilAsync(Func<Task<bool>> condition, string what)
    {
        for (long begun = Stopwatch.GetTimestamp(); !await condition(); await Task.Delay(20))
            Assert.That(Stopwatch.GetElapsedTime(begun), Is.LessThan(Limit), $"Waited in vain until {what}.");
    }

    /// <summary>Returns the status with which a call ends.</summary>
    public static async Task<Status> StatusOfAsync(Task call)
    {
        try
        {
            await call.WaitAsync(Limit);
            return Status.DefaultSuccess;
        }
        catch (RpcException error)
        {
            return error.Status;
        }
    }

    public static Task<Status> StatusOfAsync<T>(AsyncUnaryCall<T> call) => StatusOfAsync(call.ResponseAsync);
}
