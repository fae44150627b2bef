namespace ShardForge.Common;

/// <summary>The Unix permissions of new directories and files. A file gets those of a directory without the execute bits.</summary>
/// <remarks>On Windows nothing is set: what is new inherits the access control list of its parent.</remarks>
internal readonly record struct FilePermissions(UnixFileMode OfDirectories)
{
    private const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;
    private const UnixFileMode Read = UnixFileMode.UserRead | UnixFileMode.GroupRead | UnixFileMode.OtherRead;
    private const UnixFileMode Write = UnixFileMode.UserWrite | UnixFileMode.GroupWrite | UnixFileMode.OtherWrite;
    private const UnixFileMode Execute = UnixFileMode.UserExecute | UnixFileMode.GroupExecute | UnixFileMode.OtherExecute;

    /// <summary>0700 and 0600.</summary>
    public static FilePermissions Private => new(Owner);

    public UnixFileMode OfFiles => OfDirectories & (Read | Write);

    /// <summary>The owner must be able to do everything, and only the nine permission bits may be set.</summary>
    public static bool IsValid(UnixFileMode mode) => mode.HasFlag(Owner) && (mode & ~(Read | Write | Execute)) == UnixFileMode.None;

    /// <summary>Reads octal digits as <c>chmod</c> takes them.</summary>
    /// <exception cref="FormatException">The text is something else.</exception>
    public static UnixFileMode Parse(string text) => text.Length is 3 or 4 && text.All(static digit => digit is >= '0' and <= '7')
        ? (UnixFileMode)Convert.ToInt32(text, fromBase: 8)
        : throw new FormatException($"'{text}' is not a mode in octal digits, such as 0750.");

    /// <summary>The permissions that go with a file or directory that exists, or private ones if it does not.</summary>
    public static FilePermissions Like(string path)
    {
        if (OperatingSystem.IsWindows() || !Path.Exists(path))
            return Private;
        UnixFileMode mode = File.GetUnixFileMode(path) & (Read | Write);

        // Whoever may read the files may enter the directories. An execute bit is two places below its read bit.
        return new(Owner | mode | (UnixFileMode)((int)(mode & Read) >> 2));
    }

    /// <summary>Creates the directory and those of its parents that are missing.</summary>
    public void CreateDirectory(string path)
    {
        if (OperatingSystem.IsWindows())
        {
            Directory.CreateDirectory(path);
            return;
        }

        if (Directory.Exists(path))
            return;
        if (Path.GetDirectoryName(Path.TrimEndingDirectorySeparator(Path.GetFullPath(path))) is { } parent)
            CreateDirectory(parent);
        Directory.CreateDirectory(path, OfDirectories);
        if (this != Private)
            Apply(path);
    }

    /// <summary>A file that this creates is never readable by others than it should be, not even for a moment.</summary>
    public FileStream Open(string path, FileMode mode, FileShare share)
    {
        FileStreamOptions options = new() { Mode = mode, Access = FileAccess.ReadWrite, Share = share, BufferSize = 0 };
        if (!OperatingSystem.IsWindows())
            options.UnixCreateMode = OfFiles;

        // The umask of the process may take away what was asked for.
        bool widens = this != Private && !File.Exists(path);
        FileStream stream = new(path, options);
        if (widens)
            Apply(path);
        return stream;
    }

    /// <summary>Gives them to a directory or file that exists, if its volume has permissions and the user owns it.</summary>
    public void Apply(string path)
    {
        if (OperatingSystem.IsWindows())
            return;
        try
        {
            // The set-group-ID bit of a directory decides the group of what is created in it, so it stays.
            UnixFileMode mode = Directory.Exists(path) ? OfDirectories | (File.GetUnixFileMode(path) & UnixFileMode.SetGroup) : OfFiles;
            File.SetUnixFileMode(path, mode);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // A mounted volume is often root's, and FAT and some shares refuse every change.
        }
    }
}
