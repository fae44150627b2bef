using System.Globalization;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata.Formats;

namespace ShardForge.Metadata.Group;

/// <summary>Checkpoints: saving the image to disk.</summary>
internal sealed partial class MetadataReplica
{
    /// <summary>The most entries between two checkpoints, which bounds the replay time and the log that is retained.</summary>
    private const int EntriesPerImageMax = 1_024;

    private LogIndex _savedIndex;
    private LogIndex _triedIndex;
    private Task _lastSave = Task.CompletedTask;

    /// <summary>
    /// Saves the current image and releases the log up to it. Called when the log asks for compaction (<c>NodeLog.CompactionWanted</c>)
    /// and before a clean close.
    /// </summary>
    public Task FlushAsync()
    {
        lock (_gate)
        {
            if (_image.AppliedIndex == _savedIndex || _closed)
                return _lastSave;
            // Saves are serialized, so that an older image never overwrites a newer one.
            return _lastSave = SaveAfterAsync(_lastSave);
        }
    }

    /// <summary>Verifies the checksum of the saved image, if there is one.</summary>
    /// <exception cref="CorruptionException">The image is corrupt.</exception>
    public void CheckImage() =>
        MetadataFile.TryLoad(_options.FileSystem, ImagePath(_options.Directory, Volatile.Read(ref _generation)), MetadataFile.ImageMagic);

    /// <summary>Saves the current image even if it has not changed, to replace a corrupt file.</summary>
    public Task RewriteAsync()
    {
        lock (_gate)
            return _closed ? _lastSave : _lastSave = SaveAfterAsync(_lastSave);
    }

    private async ValueTask SaveIfDueAsync()
    {
        if (Image.AppliedIndex.Value - Math.Max(_savedIndex.Value, _triedIndex.Value) < EntriesPerImageMax)
            return;
        _triedIndex = Image.AppliedIndex;
        try
        {
            await FlushAsync().ConfigureAwait(false);
        }
        catch (IOException error)
        {
            // The disk may be full. Nothing is lost (R34): the log keeps the entries, and the next checkpoint tries a new file.
            MetadataLog.ImageNotWritten(_options.Logger, _options.NodeId, Image.AppliedIndex.Value, error);
        }
    }

    private Task WaitForSavesAsync()
    {
        lock (_gate)
            return _lastSave;
    }

    private async Task SaveAfterAsync(Task before)
    {
        // A failed save affects only its own waiters, because this one writes a complete new file.
        await before.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        MetadataImage image;
        long generation;
        lock (_gate)
        {
            image = _image;
            generation = _generation;
        }

        string directory = GetGenerationDirectory(generation);
        DurableDirectory.Create(_options.FileSystem, directory);
        await MetadataFile.SaveAsync(
            _options.FileSystem, ImagePath(_options.Directory, generation), MetadataFile.ImageMagic, image.Encode(),
            $"shardforge-meta {_options.NodeId}").ConfigureAwait(false);

        IRaftGroup? group;
        lock (_gate)
        {
            _savedIndex = LogIndexMax(_savedIndex, image.AppliedIndex);
            group = _group;
        }

        group?.ReleaseLog(image.AppliedIndex);

        static LogIndex LogIndexMax(LogIndex left, LogIndex right) => left >= right ? left : right;
    }

    private ValueTask<LogIndex> WriteImageAsync(string directory)
    {
        MetadataImage image = Image;
        return WriteAsync();

        async ValueTask<LogIndex> WriteAsync()
        {
            _options.FileSystem.CreateDirectory(directory);
            await MetadataFile.SaveAsync(
                _options.FileSystem, Path.Combine(directory, MetadataFile.ImageName), MetadataFile.ImageMagic, image.Encode(),
                $"shardforge-meta {_options.NodeId}").ConfigureAwait(false);
            return image.AppliedIndex;
        }
    }

    private void RemoveGenerations(Func<long, bool> isOver)
    {
        foreach (string path in _options.FileSystem.ListDirectories(_options.Directory))
        {
            if (long.TryParse(Path.GetFileName(path), NumberStyles.None, CultureInfo.InvariantCulture, out long generation)
                    && isOver(generation))
                _options.FileSystem.DeleteDirectory(path);
        }
    }
}
