namespace ShardForge.Common;

/// <summary>Keeps one object for each thread, so that work which needs it only briefly does not allocate it each time.</summary>
/// <remarks>An object may be returned on another thread, or not at all. Its user empties it first, and does not touch it again.</remarks>
internal static class Spare<T>
    where T : class, new()
{
    [ThreadStatic]
    private static T? s_kept;

    public static T Take()
    {
        (T? kept, s_kept) = (s_kept, null);
        return kept ?? new T();
    }

    public static void Return(T emptied) => s_kept = emptied;
}
