namespace ShardForge.Common;

/// <summary>The Unix permissions for new directories and files. Files get the directory mode without the execute bits.</summary>
/// <remarks>On Windows nothing is set, and new items inherit their parent's access control list.</remarks>
internal readonly record struct FilePermissions(UnixFileMode OfDirectories)
{
    private const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;
    private const UnixFileMode Read = UnixFileMode.UserRead | UnixFileMode.GroupRead | UnixFileMode.OtherRead;
    private const UnixFileMode Write = UnixFileMode.UserWrite | UnixFileMode.GroupWrite | UnixFileMode.OtherWrite;
    private const UnixFileMode Execute = UnixFileMode.UserExecute | UnixFileMode.GroupExecute | UnixFileMode.OtherExecute;

    /// <summary>Owner-only access: 0700 for directories and 0600 for files.</summary>
    public static FilePermissions Private => new(Owner);

    public UnixFileMode OfFiles => OfDirectories & (Read | Write);

    /// <summary>Whether a mode gives the owner full access and uses only the nine permission bits.</summary>
    public static bool IsValid(UnixFileMode mode) => mode.HasFlag(Owner) && (mode & ~(Read | Write | Execute)) == UnixFileMode.None;

    /// <summary>Parses an octal mode, as <c>chmod</c> takes it.</summary>
    /// <exception cref="FormatException">The text is not three or four octal digits.</exception>
    public static UnixFileMode Parse(string text) => text.Length is 3 or 4 && text.All(static digit => digit is >= '0' and <= '7')
        ? (UnixFileMode)Convert.ToInt32(text, fromBase: 8)
        : throw new FormatException($"'{text}' is not a mode in octal digits, such as 0750.");

    /// <summary>Derives permissions from an existing file or directory, or returns private ones if it does not exist.</summary>
    public static FilePermissions Like(string path)
    {
        if (OperatingSystem.IsWindows() || !Path.Exists(path))
            return Private;
        UnixFileMode mode = File.GetUnixFileMode(path) & (Read | Write);

        // Anyone who may read the files may also enter the directories. An execute bit is two bits below its read bit.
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

    /// <summary>Opens or creates a file. A new file never has wider permissions than intended, even briefly.</summary>
    public FileStream Open(string path, FileMode mode, FileShare share)
    {
        FileStreamOptions options = new() { Mode = mode, Access = FileAccess.ReadWrite, Share = share, BufferSize = 0 };
        if (!OperatingSystem.IsWindows())
            options.UnixCreateMode = OfFiles;

        // The process's umask may have removed bits, so set the mode again on a new file.
        bool widens = this != Private && !File.Exists(path);
        FileStream stream = new(path, options);
        if (widens)
            Apply(path);
        return stream;
    }

    /// <summary>
    /// Sets the permissions of an existing file or directory. Does nothing if the volume or its ownership does not allow that.
    /// </summary>
    public void Apply(string path)
    {
        if (OperatingSystem.IsWindows())
            return;
        try
        {
            // Keep a directory's set-group-ID bit, which decides the group of new files.
            UnixFileMode mode = Directory.Exists(path) ? OfDirectories | (File.GetUnixFileMode(path) & UnixFileMode.SetGroup) : OfFiles;
            File.SetUnixFileMode(path, mode);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // A mounted volume often belongs to root, and FAT and some network shares reject any change.
        }
    }
}
