using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>The library's activity source for distributed tracing (OpenTelemetry). No spans are created without a listener.</summary>
/// <remarks><code>
/// put | get | commit | ...        one for each database call: CallMeter
///   prewrite, commit_shard        one for each shard that a commit writes in
/// </code></remarks>
internal static class CallTracing
{
    public const string SourceName = "ShardForge", ShardTag = "shardforge.shard";

    public static readonly ActivitySource Source = LoadContext.DisposeOnUnload(new ActivitySource(SourceName));

    /// <summary>Starts a span for one shard's step of a commit, as a child of the current call's span.</summary>
    /// <returns>The span, which the caller disposes when the step ends, or null if there is no listener or no such call.</returns>
    public static Activity? StartStep(string name) =>
        Source.HasListeners() && Activity.Current is { IsStopped: false } ? Source.StartActivity(name) : null;
}
