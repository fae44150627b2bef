namespace ShardForge.Backup.ObjectStores;

/// <summary>Maps object names to keys below a prefix, so that a bucket or container can be shared.</summary>
internal sealed class ObjectNames
{
    private const int NameCharactersMax = 512, PrefixCharactersMax = 500;

    /// <param name="prefix">The folder, with or without a trailing slash, or empty for none.</param>
    public ObjectNames(string prefix)
    {
        ArgumentNullException.ThrowIfNull(prefix);
        string folder = prefix.Trim('/');
        if (folder.Length > PrefixCharactersMax || (folder.Length > 0 && !HasPlainParts(folder)))
        {
            string rule = $"A prefix has at most {PrefixCharactersMax} characters, and no part of it is empty, '.' or '..'.";
            throw new ArgumentException(rule, nameof(prefix));
        }

        Folder = folder.Length == 0 ? "" : folder + "/";
    }

    /// <summary>The prefix with a trailing slash, or an empty string.</summary>
    public string Folder { get; }

    /// <summary>The key of an object in the bucket.</summary>
    /// <exception cref="ArgumentException">The object name is invalid.</exception>
    public string KeyOf(string name)
    {
        ArgumentException.ThrowIfNullOrEmpty(name);
        if (IsName(name))
            return Folder + name;
        string rule = "parts of letters, digits, '-', '_' and '.', with '/' between them";
        throw new ArgumentException(
            $"'{name}' is not a valid object name: use {rule}, {NameCharactersMax} characters at most.", nameof(name));
    }

    /// <summary>The object name for a key, or null if the key is not one of this store's objects, such as a folder marker.</summary>
    public string? NameOf(string key) =>
        key.StartsWith(Folder, StringComparison.Ordinal) && IsName(key[Folder.Length..]) ? key[Folder.Length..] : null;

    private static bool IsName(string name) =>
        name.Length <= NameCharactersMax && HasPlainParts(name)
        && name.All(static it => char.IsAsciiLetterOrDigit(it) || it is '-' or '_' or '.' or '/');

    // A client or proxy would normalize these path segments, and so reach an object outside the prefix.
    private static bool HasPlainParts(string path) => Array.TrueForAll(path.Split('/'), static part => part is not ("" or "." or ".."));
}
