using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>An engine factory that can tell whether a directory is of a newer format, without opening it.</summary>
internal interface IStoredFormat
{
    /// <summary>Checks the format versions in a directory's file headers. Changes nothing and takes no lock.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="directory">A directory that has an engine marker.</param>
    /// <exception cref="ConfigurationException">The directory belongs to another engine or has a newer format.</exception>
    void CheckFormat(IFileSystem files, string directory);
}
