using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>The spans of the library. Without a listener none is made.</summary>
/// <remarks><code>
/// put | get | commit | ...        one a call of the database: CallMeter
///   prewrite, commit_shard        one for each shard that a commit writes in
/// </code></remarks>
internal static class CallTracing
{
    public const string SourceName = "ShardForge", ShardTag = "shardforge.shard";

    public static readonly ActivitySource Source = LoadContext.DisposeOnUnload(new ActivitySource(SourceName));

    /// <summary>A step of a commit in one shard; its parent is the call that it is for.</summary>
    /// <returns>Disposed when the step has ended; null: nobody listens.</returns>
    public static Activity? StartStep(string name) => Source.HasListeners() ? Source.StartActivity(name) : null;
}
