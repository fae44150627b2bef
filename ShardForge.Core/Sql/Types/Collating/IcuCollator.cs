using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Collating;

/// <summary>ICU's collator for one locale. Thread-safe.</summary>
/// <remarks>Plans share it, so nobody disposes it. It is closed by the finalizer once it has left the cache and no plan has it.</remarks>
internal sealed unsafe class IcuCollator : SafeHandle
{
    private const int KeptMax = 256, StackKeyBytes = 256;

    // One character can expand to 18 collation elements. ICU keeps them in native memory, counts a key's bytes in 32 bits, and cannot be
    // cancelled.
    private const int TextLengthMax = 1 << 22;

    private static readonly ConcurrentDictionary<string, IcuCollator> s_kept = new(StringComparer.Ordinal);

    private readonly delegate* unmanaged[Cdecl]<nint, char*, int, char*, int, int> _compare;
    private readonly delegate* unmanaged[Cdecl]<nint, char*, int, byte*, int, int> _getKey;

    private IcuCollator(Icu icu, string locale) : base(invalidHandleValue: 0, ownsHandle: true)
    {
        _compare = (delegate* unmanaged[Cdecl]<nint, char*, int, char*, int, int>)icu.Find("ucol_strcoll");
        _getKey = (delegate* unmanaged[Cdecl]<nint, char*, int, byte*, int, int>)icu.Find("ucol_getSortKey");
        int status = 0;
        fixed (byte* name = Icu.ToTerminated(locale))
            SetHandle(((delegate* unmanaged[Cdecl]<byte*, int*, nint>)icu.Find("ucol_open"))(name, &status));
        if (status > 0)
            throw new SqlException(SqlState.InvalidParameterValue, $"could not open collator for locale \"{locale}\": ICU error {status}");
        byte* version = stackalloc byte[4];
        ((delegate* unmanaged[Cdecl]<nint, byte*, void>)icu.Find("ucol_getVersion"))(handle, version);
        Version = Icu.FormatVersion(new ReadOnlySpan<byte>(version, 4));
    }

    /// <summary>The version of the locale's rules, such as <c>153.120</c>.</summary>
    public string Version { get; }

    public override bool IsInvalid => handle == 0;

    /// <exception cref="SqlException">0A000 if the host has no ICU, or 22023 if the locale has an invalid attribute.</exception>
    public static IcuCollator Of(string locale)
    {
        if (s_kept.TryGetValue(locale, out IcuCollator? known))
            return known;
        if (s_kept.Count >= KeptMax)
            s_kept.Clear();
        return s_kept.GetOrAdd(locale, static locale => new IcuCollator(Icu.Required, locale));
    }

    public int Compare(string left, string right)
    {
        int order;
        fixed (char* first = left, second = right)
            order = _compare(handle, first, LengthOf(left), second, LengthOf(right));
        GC.KeepAlive(this);
        return order;
    }

    /// <summary>Returns the sort key, whose last byte is its only zero.</summary>
    public byte[] KeyOf(string text)
    {
        byte* small = stackalloc byte[StackKeyBytes];
        byte[] key;
        fixed (char* source = text)
        {
            int length = _getKey(handle, source, LengthOf(text), small, StackKeyBytes);
            key = length > 0 ? new byte[length] : throw new SqlException(SqlState.LimitExceeded, "ICU could not compute a sort key");
            if (length <= StackKeyBytes)
            {
                new ReadOnlySpan<byte>(small, length).CopyTo(key);
            }
            else
            {
                fixed (byte* large = key)
                    _ = _getKey(handle, source, text.Length, large, length);
            }
        }

        GC.KeepAlive(this);
        return key;
    }

    private static int LengthOf(string text) => text.Length <= TextLengthMax ? text.Length : throw new SqlException(
        SqlState.LimitExceeded, $"text is too long for an ICU collation ({text.Length} characters, max {TextLengthMax})");

    protected override bool ReleaseHandle()
    {
        ((delegate* unmanaged[Cdecl]<nint, void>)Icu.Required.Find("ucol_close"))(handle);
        return true;
    }
}
