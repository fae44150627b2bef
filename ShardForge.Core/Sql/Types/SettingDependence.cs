namespace ShardForge.Sql.Types;

/// <summary>What the value of a stored expression may depend on, although all its functions are declared immutable.</summary>
[Flags]
internal enum SettingDependence
{
    None = 0,
    TimeZone = 1,
    DateStyle = 2,
    IntervalStyle = 4,
    FloatDigits = 8,
    ByteaOutput = 16,
    TextSearch = 32,

    /// <summary>Something that no index can record, such as the clock or the current user.</summary>
    Session = 64,
}
