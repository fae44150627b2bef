using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Collating;

/// <summary>The host's ICU library, which is loaded when a statement first needs it.</summary>
/// <remarks>
/// .NET's <c>CompareInfo</c> cannot be used: it has few of ICU's attributes, adds rules of its own, and is switched off by
/// InvariantGlobalization. On Linux the file and each function carry the major version in their names.
/// </remarks>
internal sealed unsafe class Icu
{
    /// <summary>ICU keeps the name of a locale in buffers of a little more than this size.</summary>
    public const int LocaleLengthMax = 150;

    private const int NewestMajor = 99, OldestMajor = 60, TagBytesMax = 512, BufferOverflow = 15;

    private readonly nint _library;
    private readonly string _suffix;
    private readonly delegate* unmanaged[Cdecl]<char*, int, char*, int, byte*, int*, int> _toLower, _toUpper;
    private readonly delegate* unmanaged[Cdecl]<char*, int, char*, int, nint, byte*, int*, int> _toTitle;

    private Icu(nint library, string suffix)
    {
        (_library, _suffix) = (library, suffix);
        _toLower = (delegate* unmanaged[Cdecl]<char*, int, char*, int, byte*, int*, int>)Find("u_strToLower");
        _toUpper = (delegate* unmanaged[Cdecl]<char*, int, char*, int, byte*, int*, int>)Find("u_strToUpper");
        _toTitle = (delegate* unmanaged[Cdecl]<char*, int, char*, int, nint, byte*, int*, int>)Find("u_strToTitle");
        byte* version = stackalloc byte[4];
        ((delegate* unmanaged[Cdecl]<byte*, void>)Find("u_getVersion"))(version);
        Version = FormatVersion(new ReadOnlySpan<byte>(version, 4));
    }

    public enum Case
    {
        Lower,
        Upper,
        Title,
    }

    /// <summary>The library, or null if the host has none.</summary>
    public static Icu? Instance => Loaded.Library;

    /// <exception cref="SqlException">0A000: the host has no ICU.</exception>
    public static Icu Required => Instance ?? throw new SqlException(SqlState.FeatureNotSupported, "ICU is not available on this node")
    {
        Hint = "Install the ICU library (libicu) on every node, and restart the node.",
    };

    /// <summary>The version of the library, such as <c>72.1</c>.</summary>
    public string Version { get; }

    /// <summary>The language tags of the locales that the library knows.</summary>
    public IReadOnlyList<string> Locales => field ??=
    [
        "und",
        .. Enumerable.Range(0, ((delegate* unmanaged[Cdecl]<int>)Find("uloc_countAvailable"))()).Select(NameOfLocale)
            .Select(ToLanguageTag).OfType<string>(),
    ];

    public nint Find(string function) => NativeLibrary.GetExport(_library, function + _suffix);

    public static string FormatVersion(ReadOnlySpan<byte> parts) =>
        string.Join('.', parts[..Math.Max(2, parts.LastIndexOfAnyExcept((byte)0) + 1)].ToArray());

    public static byte[] ToTerminated(string text) => Encoding.UTF8.GetBytes(text + "\0");

    /// <summary>Returns the standard (BCP 47) form of a locale such as <c>de@collation=phonebook</c>, or null if it is invalid.</summary>
    public string? ToLanguageTag(string locale)
    {
        int status = 0;
        byte* tag = stackalloc byte[TagBytesMax];
        fixed (byte* name = ToTerminated(locale))
        {
            int length = ((delegate* unmanaged[Cdecl]<byte*, byte*, int, byte, int*, int>)Find("uloc_toLanguageTag"))(
                name, tag, TagBytesMax, 1, &status);
            return status > 0 ? null : Encoding.UTF8.GetString(tag, length);
        }
    }

    /// <summary>Maps the case of a text. It can change the length, as from ß to SS.</summary>
    public string Map(string text, Case wanted, byte[] locale)
    {
        for (int capacity = text.Length + 1; ;)
        {
            int status = 0, length;
            char[] result = new char[capacity];
            fixed (char* source = text, target = result)
            fixed (byte* name = locale)
            {
                length = wanted == Case.Title ? _toTitle(target, capacity, source, text.Length, 0, name, &status)
                    : (wanted == Case.Lower ? _toLower : _toUpper)(target, capacity, source, text.Length, name, &status);
            }

            if (status <= 0)
                return new string(result, 0, length);
            Texts.CheckSize(length);
            capacity = status == BufferOverflow && length >= capacity ? length + 1
                : throw new SqlException(SqlState.InvalidParameterValue, $"case conversion failed with ICU error {status}");
        }
    }

    private string NameOfLocale(int index) =>
        Marshal.PtrToStringUTF8(((delegate* unmanaged[Cdecl]<int, nint>)Find("uloc_getAvailable"))(index))!;

    private static class Loaded
    {
        public static Icu? Library { get; } = Load();

        private static Icu? Load()
        {
            IEnumerable<(string File, string Suffix)> candidates = OperatingSystem.IsWindows()
                ? [(Path.Combine(Environment.SystemDirectory, "icu.dll"), "")]
                : OperatingSystem.IsMacOS() ? [("/usr/lib/libicucore.dylib", "")]
                : Enumerable.Range(OldestMajor, NewestMajor - OldestMajor + 1).Reverse()
                    .Select(static major => ($"libicui18n.so.{major}", $"_{major}"));
            foreach ((string file, string suffix) in candidates)
            {
                if (NativeLibrary.TryLoad(file, out nint library) && NativeLibrary.TryGetExport(library, "ucol_open" + suffix, out _))
                    return new Icu(library, suffix);
            }

            return null;
        }
    }
}
