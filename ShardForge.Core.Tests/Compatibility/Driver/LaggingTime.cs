using System.Globalization;

namespace ShardForge.Tests.Compatibility;

/// <summary>A wall clock that is behind by as much as <c>SHARDFORGE_CLOCK_LAG</c> says.</summary>
internal sealed class LaggingTime(TimeSpan lag) : TimeProvider
{
    public static TimeProvider FromEnvironment() =>
        TimeSpan.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_CLOCK_LAG"), CultureInfo.InvariantCulture, out TimeSpan lag)
        && lag != TimeSpan.Zero ? new LaggingTime(lag) : System;

    public override DateTimeOffset GetUtcNow() => base.GetUtcNow() - lag;
}
