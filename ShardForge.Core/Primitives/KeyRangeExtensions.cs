namespace ShardForge;

/// <summary>Creates key ranges from strings, encoded as UTF-8: <c>KeyRange.Prefix("user/")</c>.</summary>
/// <remarks>Keys are ordered as bytes, which for UTF-8 is the order of the code points.</remarks>
// These are extensions instead of overloads, so that Between(default, end) still binds to the byte version.
public static class KeyRangeExtensions
{
    extension(KeyRange range)
    {
        /// <summary>Every key that starts with <paramref name="prefix"/>. The empty prefix matches all keys.</summary>
        public static KeyRange Prefix(string prefix) => KeyRange.Prefix(Utf8Text.ToBytes(prefix));

        /// <summary>Keys at or above <paramref name="startInclusive"/> and below <paramref name="endExclusive"/>.</summary>
        public static KeyRange Between(string startInclusive, string endExclusive) =>
            KeyRange.Between(Utf8Text.ToBytes(startInclusive), Utf8Text.ToBytes(endExclusive));

        /// <summary>Keys at or above <paramref name="startInclusive"/>.</summary>
        public static KeyRange From(string startInclusive) => KeyRange.From(Utf8Text.ToBytes(startInclusive));

        /// <summary>Whether <paramref name="key"/> is in the range.</summary>
        public bool Contains(string key) => range.Contains(Utf8Text.ToBytes(key));
    }
}
