using System.Globalization;
using Grpc.Core;
using Microsoft.AspNetCore.Http;

namespace ShardForge.TiKv.Calls;

/// <summary>Limits a wait, so that the answer reaches the client before the client's own deadline.</summary>
/// <remarks>
/// The client's time is counted on the monotonic clock from the call's arrival. <see cref="ServerCallContext.Deadline"/> is a time of the
/// system's wall clock, which can be set while the call runs.
/// </remarks>
internal sealed class CallDeadline(TimeProvider? time = null)
{
    private const string Header = "grpc-timeout";
    private const double UsedShare = 0.8;

    public TimeProvider Time { get; } = time ?? TimeProvider.System;

    /// <summary>Starts to count the client's time, if the call has a deadline.</summary>
    public void NoteArrival(HttpContext context)
    {
        if (context.Request.Headers[Header] is [{ } timeout])
            context.Features.Set(new Arrival(Time.GetTimestamp(), timeout));
    }

    /// <summary>Begins a wait that ends with the call, after a limit, or when a fifth of the client's time is left.</summary>
    public Patience EndEarlier(ServerCallContext call, TimeSpan limit)
    {
        double left = call.GetHttpContext().Features.Get<Arrival>() is { } arrival
            ? ToMilliseconds(arrival.Timeout) - Time.GetElapsedTime(arrival.Timestamp).TotalMilliseconds
            : double.PositiveInfinity;
        CancellationTokenSource source = new(TimeSpan.FromMilliseconds(Math.Clamp(left * UsedShare, 0, limit.TotalMilliseconds)), Time);
        return new Patience(
            source, call.CancellationToken.UnsafeRegister(static state => ((CancellationTokenSource)state!).Cancel(), source));
    }

    /// <summary>Reads a number and a unit, as in <c>1500m</c>. gRPC ignores a malformed or zero timeout, and so does this.</summary>
    private static double ToMilliseconds(string timeout) =>
        timeout.Length > 1 && long.TryParse(timeout.AsSpan(..^1), NumberStyles.None, CultureInfo.InvariantCulture, out long count)
        && count > 0
            ? count * timeout[^1] switch
            {
                'H' => 3_600_000,
                'M' => 60_000,
                'S' => 1_000,
                'm' => 1,
                'u' => 1e-3,
                'n' => 1e-6,
                _ => double.PositiveInfinity,
            }
            : double.PositiveInfinity;

    /// <summary>A limited wait.</summary>
    internal readonly struct Patience(CancellationTokenSource source, CancellationTokenRegistration link) : IDisposable
    {
        public CancellationToken Token => source.Token;

        public void Dispose()
        {
            link.Dispose();
            source.Dispose();
        }
    }

    private sealed record Arrival(long Timestamp, string Timeout);
}
